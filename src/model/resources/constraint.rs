//! `--constraint`: feature expressions over a job's nodes.
//!
//! The text is parsed on each use. As in Slurm, operators outside brackets associate left to right,
//! and parentheses do not nest.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use flurm_base::work;

/// A feature expression for one node, such as `a&(b|c)`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Features {
    /// This feature.
    One(String),
    /// Both.
    Both(Box<Features>, Box<Features>),
    /// Either.
    Either(Box<Features>, Box<Features>),
}

impl Features {
    /// Whether a node with `features` satisfies the expression.
    pub fn met_by(&self, features: &[String]) -> bool {
        match self {
            Self::One(name) => features.contains(name),
            Self::Both(left, right) => left.met_by(features) && right.met_by(features),
            Self::Either(left, right) => left.met_by(features) || right.met_by(features),
        }
    }

    fn names<'a>(&'a self, into: &mut BTreeSet<&'a str>) {
        match self {
            Self::One(name) => {
                into.insert(name);
            }
            Self::Both(left, right) | Self::Either(left, right) => {
                left.names(into);
                right.names(into);
            }
        }
    }

    fn joined(left: Option<Self>, operator: char, right: Self) -> Self {
        match left {
            None => right,
            Some(left) if operator == '|' => Self::Either(Box::new(left), Box::new(right)),
            Some(left) => Self::Both(Box::new(left), Box::new(right)),
        }
    }
}

/// A parsed `--constraint` (sbatch(1)).
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Constraint {
    /// The expression that every node must satisfy.
    pub each: Option<Features>,
    /// Node counts, with no node counted twice: `a*2`, `[a*2&b*1]`.
    pub counts: Vec<(Features, u32)>,
    /// Matching OR, `[a|b]`: all nodes must satisfy the same alternative. Empty if absent.
    pub same: Vec<Features>,
}

/// Longest text of a constraint in bytes.
pub(crate) const CONSTRAINT_BYTES_MAX: usize = 4_096;

impl Constraint {
    /// Parses a constraint; `None` if it is invalid or too long.
    pub fn parse(text: &str) -> Option<Self> {
        if text.len() > CONSTRAINT_BYTES_MAX {
            return None;
        }
        let text: String = text.chars().map(|c| if c == ',' { '&' } else { c }).collect();
        let mut constraint = Self::default();
        let mut bracketed = false;
        for (operator, item) in items(&text)? {
            let inside = item.strip_prefix('[').and_then(|item| item.strip_suffix(']'));
            let Some(inside) = inside else {
                let (features, count) = term(item)?;
                match count {
                    None => {
                        let each = constraint.each.take();
                        constraint.each = Some(Features::joined(each, operator, features));
                    }
                    Some(count) if operator == '&' => constraint.counts.push((features, count)),
                    Some(_) => return None,
                }
                continue;
            };
            if bracketed || operator != '&' {
                return None;
            }
            bracketed = true;
            constraint.read_brackets(inside)?;
        }
        Some(constraint)
    }

    /// `a*2&b*1` or `a|b`.
    fn read_brackets(&mut self, inside: &str) -> Option<()> {
        let items = items(inside)?;
        let alternatives = items.iter().skip(1).any(|(operator, _)| *operator == '|');
        for (nth, (operator, item)) in items.iter().enumerate() {
            if nth > 0 && alternatives != (*operator == '|') {
                return None;
            }
            match (term(item)?, alternatives || items.len() == 1) {
                ((features, None), true) => self.same.push(features),
                ((features, Some(count)), false) => self.counts.push((features, count)),
                ((features, Some(count)), true) if items.len() == 1 => {
                    self.counts.push((features, count));
                }
                _ => return None,
            }
        }
        Some(())
    }

    /// All features that it names.
    pub fn names(&self) -> BTreeSet<&str> {
        let mut names = BTreeSet::new();
        let counted = self.counts.iter().map(|(features, _)| features);
        for features in self.each.iter().chain(counted).chain(&self.same) {
            features.names(&mut names);
        }
        names
    }

    /// The sum of the node counts.
    pub fn nodes_counted(&self) -> u32 {
        self.counts.iter().fold(0, |sum, (_, count)| sum.saturating_add(*count))
    }

    /// Whether a set of nodes, given as one feature list each, satisfies the constraint.
    pub fn met_by(&self, nodes: &[&[String]]) -> bool {
        let all = |features: &Features| nodes.iter().all(|node| features.met_by(node));
        let each = self.each.as_ref().is_none_or(all);
        let same = self.same.is_empty() || self.same.iter().any(all);
        each && same && self.count_off(nodes).is_some()
    }

    /// Indexes of nodes that satisfy the counts, preferring earlier ones; `None` if there are too
    /// few.
    pub fn count_off(&self, nodes: &[&[String]]) -> Option<BTreeSet<usize>> {
        if self.nodes_counted() as usize > nodes.len() {
            return None;
        }
        let eligible = |(features, _): &(Features, u32)| {
            work::count(nodes.len());
            (0..nodes.len()).filter(|at| features.met_by(nodes[*at])).collect()
        };
        let mut matching = Matching {
            eligible: self.counts.iter().map(eligible).collect(),
            taken: vec![0; self.counts.len()],
            owner: vec![None; nodes.len()],
        };
        for (group, (_, count)) in self.counts.iter().enumerate() {
            (0..*count).try_for_each(|_| matching.augment(group))?;
        }
        Some((0..nodes.len()).filter(|at| matching.owner[*at].is_some()).collect())
    }
}

/// A bipartite matching of nodes to groups, each group being one counted feature expression.
struct Matching {
    /// The nodes that satisfy each group, in order.
    eligible: Vec<Vec<usize>>,
    /// How many leading nodes of each group's list are known to have an owner.
    taken: Vec<usize>,
    /// The group that each node counts for.
    owner: Vec<Option<usize>>,
}

impl Matching {
    /// Gives `group` one more node, along the shortest augmenting path. Visits each group once.
    fn augment(&mut self, group: usize) -> Option<()> {
        // For each visited group: the group that wants one of its nodes, and that node.
        let mut wanted_by = BTreeMap::from([(group, None)]);
        let mut queue = VecDeque::from([group]);
        loop {
            let group = queue.pop_front()?;
            if let Some(free) = self.first_free(group) {
                let mut next = Some((group, free));
                while let Some((group, node)) = next {
                    self.owner[node] = Some(group);
                    next = wanted_by[&group];
                }
                return Some(());
            }
            work::count(self.eligible[group].len());
            for node in &self.eligible[group] {
                let other = self.owner[*node]?;
                wanted_by.entry(other).or_insert_with(|| {
                    queue.push_back(other);
                    Some((group, *node))
                });
            }
        }
    }

    fn first_free(&mut self, group: usize) -> Option<usize> {
        loop {
            let node = *self.eligible[group].get(self.taken[group])?;
            if self.owner[node].is_none() {
                return Some(node);
            }
            self.taken[group] += 1;
        }
    }
}

/// Splits into items with their preceding operator (`&` for the first), keeping brackets and
/// parentheses whole.
fn items(text: &str) -> Option<Vec<(char, &str)>> {
    let (mut items, mut start, mut operator) = (Vec::new(), 0, '&');
    let (mut brackets, mut parentheses) = (0_u32, 0_u32);
    for (at, sign) in text.char_indices() {
        match sign {
            '[' => brackets += 1,
            '(' => parentheses += 1,
            ']' => brackets = brackets.checked_sub(1)?,
            ')' => parentheses = parentheses.checked_sub(1)?,
            '&' | '|' if brackets == 0 && parentheses == 0 => {
                items.push((operator, &text[start..at]));
                (start, operator) = (at + 1, sign);
            }
            _ => {}
        }
        if brackets > 1 || parentheses > 1 {
            return None;
        }
    }
    items.push((operator, &text[start..]));
    let whole = brackets == 0 && parentheses == 0;
    (whole && items.iter().all(|(_, item)| !item.is_empty())).then_some(items)
}

/// Parses a name or a group, with an optional `*count`.
fn term(item: &str) -> Option<(Features, Option<u32>)> {
    let (body, count) = match item.rsplit_once('*') {
        None => (item, None),
        Some((body, count)) => (body, Some(count.parse::<u32>().ok().filter(|count| *count > 0)?)),
    };
    let group = body.strip_prefix('(').and_then(|body| body.strip_suffix(')'));
    let features = match group {
        None => name(body)?,
        Some(inside) => {
            let mut features = None;
            for (operator, item) in items(inside)? {
                features = Some(Features::joined(features.take(), operator, name(item)?));
            }
            features?
        }
    };
    Some((features, count))
}

fn name(text: &str) -> Option<Features> {
    let odd = |c: char| "[]()*!@".contains(c) || c.is_whitespace();
    (!text.is_empty() && !text.contains(odd)).then(|| Features::One(text.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes by their features: `"a,x a,y b"`.
    fn met(constraint: &str, nodes: &str) -> bool {
        let split = |node: &str| node.split(',').map(str::to_owned).collect::<Vec<String>>();
        let nodes: Vec<Vec<String>> = nodes.split(' ').map(split).collect();
        let views: Vec<&[String]> = nodes.iter().map(Vec::as_slice).collect();
        Constraint::parse(constraint).expect("it is well formed").met_by(&views)
    }

    #[test]
    fn counts_are_matched_in_quadratic_time_at_most() {
        // The first count takes every node with `a`, and has to give each one up.
        let nodes = format!("{}{}", "a ".repeat(300), "b ".repeat(300));
        let check = |constraint| work::limit(600 * 600, || met(constraint, nodes.trim_end())).0;
        assert!(check("[(a|b)*300&a*300]"));
        assert!(!check("[(a|b)*299&a*301]"));
    }

    #[test]
    fn every_node_meets_what_stands_outside_of_brackets() {
        assert!(met("a", "a,x a"));
        assert!(!met("a", "a,x b"));
        assert!(met("a&x", "a,x") && met("a,x", "a,x") && !met("a&x", "a"));
        assert!(met("a|b", "a b") && !met("a|b", "a c"));
        assert!(met("a&(x|y)", "a,x a,y") && !met("a&(x|y)", "a,z"));
        assert!(!met("a|b&x", "a"), "from left to right");
        assert!(met("(b&x)|a", "a b,x"));
    }

    #[test]
    fn all_nodes_share_one_of_the_alternatives() {
        assert!(met("[a|b]", "a a,x") && met("[a|b]", "b b") && !met("[a|b]", "a b"));
        assert!(met("x&[a|b]", "a,x x,a") && !met("x&[a|b]", "a,x a"));
        assert!(met("[(a&x)|b]", "a,x a,x") && !met("[(a&x)|b]", "a,x a"));
    }

    #[test]
    fn counts_use_each_node_once() {
        assert!(met("a*2", "a a b") && !met("a*2", "a b b"));
        assert!(met("[a*1&b*1]", "a,b a") && !met("[a*1&b*1]", "a,b x"));
        assert!(met("[a*2&b*1]", "a,b a a b,a") && !met("[a*2&b*2]", "a,b a b"));
        assert!(!met("a*4000000000", "a"));
    }

    #[test]
    fn nonsense_is_refused() {
        for text in [
            "", "a&", "|a", "a&&b", "[a", "a]", "(a", "a)", "((a))", "[a&b]", "[a*1|b]", "a*0",
            "a*x", "[a]&[b]", "a|[b|c]", "a b", "!a", "[a|b&c]", "()", "[]", "a*1|b*2",
        ] {
            assert_eq!(Constraint::parse(text), None, "{text}");
        }
    }
}
