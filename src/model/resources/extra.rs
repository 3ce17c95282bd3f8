//! `--extra` as a test of a node's `Extra` (`SchedulerParameters=extra_constraints`).

use std::cmp::Ordering;

use serde_json::Value;

/// Most comparisons and parentheses of an expression. The scheduler evaluates it for each node.
pub const EXTRA_TERMS_MAX: usize = 100;
/// Numbers that are closer than this are equal (extra_constraints.html).
const TOLERANCE: f64 = 0.000_01;

/// The JSON in a node's `Extra`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeExtra(Value);

impl NodeExtra {
    /// `None` unless the text is JSON.
    pub fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok().map(Self)
    }
}

/// An expression such as `(a>=2|b=fast)&c!=true`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExtraConstraint(Term);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Term {
    /// A key, the results of the comparison that pass, and a value.
    Comparison(String, &'static [Ordering], String),
    All(Vec<Term>),
    Any(Vec<Term>),
}

impl ExtraConstraint {
    /// `None` if the text is malformed, or has more than [`EXTRA_TERMS_MAX`] terms.
    pub fn parse(mut text: &str) -> Option<Self> {
        let term = list(&mut text, &mut { EXTRA_TERMS_MAX })?;
        text.is_empty().then_some(Self(term))
    }

    /// Whether a node with this `Extra` passes.
    pub fn met_by(&self, extra: &NodeExtra) -> bool {
        self.0.met_by(&extra.0)
    }
}

/// Consumes terms that one kind of operator joins. `room` is the number of terms still allowed.
fn list(text: &mut &str, room: &mut usize) -> Option<Term> {
    let (mut terms, mut is_any) = (Vec::new(), None);
    loop {
        *room = room.checked_sub(1)?;
        if let Some(inner) = text.strip_prefix('(') {
            *text = inner;
            terms.push(list(text, room)?);
            *text = text.strip_prefix(')')?;
        } else {
            let (own, rest) =
                text.split_at(text.find([',', '&', '|', '(', ')']).unwrap_or(text.len()));
            terms.push(comparison(own)?);
            *text = rest;
        }
        let Some(rest) = text.strip_prefix([',', '&', '|']) else {
            return Some(if is_any == Some(true) { Term::Any(terms) } else { Term::All(terms) });
        };
        let is_or = text.starts_with('|');
        (*is_any.get_or_insert(is_or) == is_or).then_some(())?;
        *text = rest;
    }
}

fn comparison(text: &str) -> Option<Term> {
    const SIGNS: [char; 4] = ['<', '>', '=', '!'];
    let (key, rest) = text.split_at(text.find(SIGNS)?);
    let value = rest.trim_start_matches(SIGNS);
    let passing: &[Ordering] = match &rest[..rest.len() - value.len()] {
        "=" => &[Ordering::Equal],
        "!=" => &[Ordering::Less, Ordering::Greater],
        "<" => &[Ordering::Less],
        "<=" => &[Ordering::Less, Ordering::Equal],
        ">" => &[Ordering::Greater],
        ">=" => &[Ordering::Greater, Ordering::Equal],
        _ => return None,
    };
    let is_valid = !key.is_empty() && !value.is_empty() && !value.contains(SIGNS);
    is_valid.then(|| Term::Comparison(key.to_owned(), passing, value.to_owned()))
}

impl Term {
    fn met_by(&self, extra: &Value) -> bool {
        flurm_base::work::tick();
        match self {
            Self::All(terms) => terms.iter().all(|term| term.met_by(extra)),
            Self::Any(terms) => terms.iter().any(|term| term.met_by(extra)),
            Self::Comparison(key, passing, value) => {
                let order = extra.get(key).and_then(|own| compare(own, value));
                order.is_some_and(|order| passing.contains(&order))
            }
        }
    }
}

/// Compares in the type of the node's value; `None` if the job's text is not of that type.
fn compare(own: &Value, text: &str) -> Option<Ordering> {
    match own {
        Value::String(own) => Some(own.as_str().cmp(text)),
        Value::Number(own) => {
            let (own, other) = (own.as_f64()?, text.parse::<f64>().ok()?);
            let is_close = (own - other).abs() < TOLERANCE;
            Some(if is_close {
                Ordering::Equal
            } else {
                own.partial_cmp(&other).unwrap_or(Ordering::Greater)
            })
        }
        Value::Bool(own) => match text.to_ascii_lowercase().as_str() {
            "y" | "yes" | "t" | "true" | "on" => Some(own.cmp(&true)),
            "n" | "no" | "f" | "false" | "off" => Some(own.cmp(&false)),
            _ => None,
        },
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The node and the results are those of Slurm's extra_constraints.html.
    #[test]
    fn comparisons_follow_the_type_of_the_nodes_value() {
        let node = r#"{"a": 1.23, "b": true, "c": 0, "foo": "bar", "zed": 23}"#;
        let node = NodeExtra::parse(node).unwrap();
        let meets = |text| ExtraConstraint::parse(text).unwrap().met_by(&node);
        for text in [
            "a=1.23",
            "a=1.230000001",
            "a>1&b=true",
            "a<2,zed>=23",
            "foo<baz",
            "c=1|b!=false",
            "((a=2|zed=23)&(foo=bar))|c>0",
        ] {
            assert!(meets(text), "{text}");
        }
        for text in ["a=1.24", "a=x", "a!=x", "missing!=1", "foo=BAR", "b=false", "a>1&c>0"] {
            assert!(!meets(text), "{text}");
        }
    }

    #[test]
    fn malformed_and_huge_expressions_are_refused() {
        let (long, deep) = (vec!["a=1"; EXTRA_TERMS_MAX + 1].join("|"), "(".repeat(1 << 20));
        for text in [
            "",
            "a",
            "a=",
            "=1",
            "a==1",
            "a=<1",
            "a=1=2",
            "a=1&",
            "&a=1",
            "a=1&&b=1",
            "a=1&b=1|c=1",
            "(a=1",
            "a=1)",
            "()",
            "(a=1)(b=1)",
            "a=1(b=1)",
            &long,
            &deep,
        ] {
            assert_eq!(ExtraConstraint::parse(text), None, "{text:.20}");
        }
        assert!(ExtraConstraint::parse(&long[4..]).is_some());
    }
}
