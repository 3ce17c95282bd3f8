//! Decides which records a [`Selection`] selects.

use std::collections::BTreeSet;

use flurm_base::Time;
use flurm_base::hostlist::{HOSTS_MAX, Hostlist};

use super::query::{QueryError, Selection};
use super::session::Viewer;
use super::syntax::{self, Condition, Operator};
use super::table::{Equality, Field, Table, Value, prefix};
use super::unit::Unit;

/// Why the values of a condition cannot be used.
#[derive(Debug, thiserror::Error)]
enum ValueError {
    #[error("only = and != take a list")]
    List,
    #[error("`~` applies only to text; use = != < <= > or >=")]
    Contains,
    #[error("text cannot be ordered; use = != ~ or !~")]
    Order,
    #[error("`{0}` is not {1}")]
    Syntax(String, &'static str),
    #[error(transparent)]
    Hostlist(#[from] flurm_base::hostlist::Error),
    #[error("the filter names more than {HOSTS_MAX} nodes")]
    TooManyHosts,
    #[error("unknown value `{0}`; use one of: {1}")]
    Keyword(String, String),
}

/// Most words in a search.
const WORDS_MAX: usize = 8;

/// A parsed [`Selection`].
pub(super) struct Filter<T: Table> {
    terms: Vec<Term<T>>,
    words: Vec<String>,
    all: bool,
    /// A condition of the query itself.
    scope: fn(&Viewer<'_>, &T) -> bool,
}

struct Term<T: Table> {
    field: &'static Field<T>,
    test: Test,
    is_negated: bool,
    values: Vec<String>,
}

/// A test of a field. It passes if any of the field's values passes.
enum Test {
    Numbers(Operator, Vec<i64>),
    Equal,
    EqualIgnoringCase,
    Contains,
    Hosts(BTreeSet<String>),
}

impl<T: Table> Filter<T> {
    pub(super) fn parse(selection: &Selection, now: Time) -> Result<Self, QueryError> {
        let (search, mut hosts_left) = (&selection.search, HOSTS_MAX);
        let conditions = syntax::conditions(&selection.filter)?;
        let term = |condition| Term::parse(condition, now, &mut hosts_left);
        let terms = conditions.iter().map(term).collect::<Result<_, _>>()?;
        if search.len() > syntax::TEXT_BYTES_MAX || search.split_whitespace().count() > WORDS_MAX {
            let bytes = syntax::TEXT_BYTES_MAX;
            let text = format!("a search may have at most {WORDS_MAX} words and {bytes} bytes");
            return Err(QueryError::invalid(text));
        }
        let words = search.split_whitespace().map(str::to_owned).collect();
        Ok(Self { terms, words, all: selection.all, scope: |_, _| true })
    }

    /// Selects all that the caller may list.
    pub(super) fn any(all: bool) -> Self {
        Self { terms: Vec::new(), words: Vec::new(), all, scope: |_, _| true }
    }

    /// Selects only the records that also satisfy `scope`.
    pub(super) fn within(self, scope: fn(&Viewer<'_>, &T) -> bool) -> Self {
        Self { scope, ..self }
    }

    /// Fails if the filter tests a field that the caller may not see.
    pub(super) fn check(&self, viewer: &Viewer<'_>) -> Result<(), QueryError> {
        self.terms.iter().try_for_each(|term| term.field.check(viewer))
    }

    /// The work of [`Self::selects`], in multiples of [`Table::field_work`].
    pub(super) fn weight(&self) -> usize {
        let length = |text: &String| 1 + text.len() / 32;
        let of_term = |term: &Term<T>| match term.test {
            Test::Hosts(_) => 2,
            _ => term.field.weight + term.values.iter().map(length).sum::<usize>() - 1,
        };
        let words = self.words.iter().map(|word| 4 * length(word));
        1 + self.terms.iter().map(of_term).chain(words).sum::<usize>()
    }

    /// Whether the record matches and the caller may list it.
    pub(super) fn selects(&self, viewer: &Viewer<'_>, record: &T) -> bool {
        (self.scope)(viewer, record)
            && record.is_listed(viewer, self.all)
            && self.terms.iter().all(|term| term.passes(viewer, record) != term.is_negated)
            && self.words.iter().all(|word| is_found(word, viewer, record))
    }
}

fn is_found<T: Table>(word: &str, viewer: &Viewer<'_>, record: &T) -> bool {
    T::FIELDS.iter().filter(|field| field.is_searched).any(|field| {
        let in_text = match field.value {
            Value::Text(_, texts) => texts(viewer, record, &mut |text| contains(text, word)),
            Value::Number(..) => false,
        };
        in_text || field.alias.is_some_and(|alias| alias(viewer, record, word))
    })
}

/// Whether the part of `text` that a row shows contains `part`, ignoring ASCII case.
fn contains(text: &str, part: &str) -> bool {
    let (text, part) = (prefix(text).as_bytes(), part.as_bytes());
    part.is_empty() || text.windows(part.len()).any(|window| window.eq_ignore_ascii_case(part))
}

impl<T: Table> Term<T> {
    fn parse(
        condition: &Condition<'_>,
        now: Time,
        hosts_left: &mut usize,
    ) -> Result<Self, QueryError> {
        let Condition { field, operator, is_negated, ref values } = *condition;
        let field = T::field(field)?;
        let test = match (&field.value, operator) {
            (Value::Number(..), Operator::Contains) => Err(ValueError::Contains),
            (Value::Number(unit, _), _) => numbers(*unit, operator, values, now),
            (Value::Text(..), Operator::Contains) => Ok(Test::Contains),
            (Value::Text(equality, _), Operator::Equal) => equal(*equality, values, hosts_left),
            (Value::Text(..), _) => Err(ValueError::Order),
        };
        let test = test.map_err(|why| QueryError::invalid(format!("{}: {why}", field.name)))?;
        let values = values.iter().map(|value| (*value).to_owned()).collect();
        Ok(Self { field, test, is_negated, values })
    }

    fn passes(&self, viewer: &Viewer<'_>, record: &T) -> bool {
        let passes = match self.field.value {
            Value::Number(_, read) => read(viewer, record).is_some_and(|it| self.accepts(it)),
            Value::Text(_, texts) => texts(viewer, record, &mut |text| self.accepts_text(text)),
        };
        let is_equality = matches!(
            self.test,
            Test::Equal | Test::EqualIgnoringCase | Test::Numbers(Operator::Equal, _)
        );
        let alias = self.field.alias.filter(|_| is_equality);
        passes || alias.is_some_and(|alias| self.values.iter().any(|it| alias(viewer, record, it)))
    }

    fn accepts(&self, number: i64) -> bool {
        let Test::Numbers(operator, bounds) = &self.test else { return false };
        bounds.iter().any(|bound| match operator {
            Operator::Equal | Operator::Contains => number == *bound,
            Operator::Less => number < *bound,
            Operator::AtMost => number <= *bound,
            Operator::Greater => number > *bound,
            Operator::AtLeast => number >= *bound,
        })
    }

    fn accepts_text(&self, text: &str) -> bool {
        let mut values = self.values.iter();
        match &self.test {
            Test::Equal => values.any(|value| text == value),
            Test::EqualIgnoringCase => values.any(|value| text.eq_ignore_ascii_case(value)),
            Test::Contains => values.any(|value| contains(text, value)),
            Test::Hosts(hosts) => hosts.contains(text),
            Test::Numbers(..) => false,
        }
    }
}

fn numbers(unit: Unit, operator: Operator, values: &[&str], now: Time) -> Result<Test, ValueError> {
    if operator != Operator::Equal && values.len() > 1 {
        return Err(ValueError::List);
    }
    let parse = |value: &&str| {
        unit.parse(value, now).ok_or_else(|| ValueError::Syntax(value.to_string(), unit.expected()))
    };
    Ok(Test::Numbers(operator, values.iter().map(parse).collect::<Result<_, _>>()?))
}

fn equal(equality: Equality, values: &[&str], hosts_left: &mut usize) -> Result<Test, ValueError> {
    match equality {
        Equality::Exact => Ok(Test::Equal),
        Equality::IgnoringCase => Ok(Test::EqualIgnoringCase),
        Equality::Hosts => {
            let hosts = Hostlist::parse(&values.join(","))?;
            *hosts_left = hosts_left.checked_sub(hosts.len()).ok_or(ValueError::TooManyHosts)?;
            Ok(Test::Hosts(hosts.iter().collect()))
        }
        Equality::Keyword(check) => {
            for value in values {
                let unknown =
                    |known: Vec<&str>| ValueError::Keyword(value.to_string(), known.join(", "));
                check(value).map_err(unknown)?;
            }
            Ok(Test::EqualIgnoringCase)
        }
    }
}
