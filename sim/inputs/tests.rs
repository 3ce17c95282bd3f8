//! Fails for a row of the product's tables that is never drawn and has no reason.

use std::collections::BTreeSet;

use flurm_base::Rng;
use flurm_wire::records::JobDesc;
use flurm_wire::{Message, Release};

use super::fields::{self, Editor, Input};
use super::requests::{self, Context, Kind};
use super::settings::{self, Files, Item};

fn context() -> Context {
    let words = [
        ("{job}", "7"),
        ("{other}", "8"),
        ("{target}", "7_1"),
        ("{uid}", "1001"),
        ("{user}", "ada"),
    ];
    Context {
        now_s: 1_800_000_000,
        words: words.map(|(name, word)| (name, word.to_owned())).into(),
    }
}

fn editors(kind: &Kind) -> impl Iterator<Item = Editor> {
    Release::ALL.into_iter().filter_map(|release| Editor::new(&kind.unset(release)?, release))
}

#[test]
fn a_field_is_set_by_name_in_every_release() {
    for release in Release::ALL {
        let mut editor = Editor::new(&Message::RequestUpdateJob(Box::default()), release).unwrap();
        assert!(
            editor.set("comment", &Input::Text("a\nb".into()))
                && editor.set("time_limit", &Input::Number(-1))
        );
        assert!(
            !editor.set("colour", &Input::Number(1)) && !editor.set("comment", &Input::Number(9))
        );
        let Message::RequestUpdateJob(desc) = &editor.message else { panic!() };
        let JobDesc { comment, time_limit, .. } = &**desc;
        assert_eq!((comment.as_deref(), *time_limit), (Some("a\nb"), flurm_wire::INFINITE));
        assert_eq!(fields::set_in(&editor.message, release), ["comment", "time_limit"]);
    }
}

#[test]
fn every_field_of_every_request_is_drawn_or_has_a_reason() {
    let (mut rng, mut missing) = (Rng::from_seed(1), BTreeSet::new());
    for kind in Kind::all() {
        assert!(editors(kind).next().is_some(), "{} cannot be built", kind.rule.name);
        let (mut all, mut drawn) = (BTreeSet::new(), BTreeSet::new());
        for editor in editors(kind) {
            for field in editor.fields.iter().filter(|it| kind.draws(it.name, true)) {
                all.insert(field.name);
                let is_drawn = |_| {
                    let mut changed = editor.clone();
                    kind.set(&mut changed, field.name, &context(), &mut rng)
                        && changed.message != editor.message
                };
                if !drawn.contains(field.name) && (0..30).any(is_drawn) {
                    drawn.insert(field.name);
                }
            }
        }
        missing.extend(all.difference(&drawn).map(|field| format!("{}.{field}", kind.rule.name)));
    }
    assert!(missing.is_empty(), "give these values or a reason in requests.toml: {missing:#?}");
}

#[test]
fn every_job_option_has_a_field_that_is_drawn() {
    let kind = Kind::submission();
    let known: BTreeSet<&str> = editors(kind).flat_map(|it| it.fields).map(|it| it.name).collect();
    for (options, fields) in flurm_ctld::option_fields() {
        assert!(fields.iter().all(|it| known.contains(it) && kind.draws(it, true)), "{options:?}");
    }
}

#[test]
fn the_table_of_requests_names_only_what_exists() {
    let mut unknown = Vec::new();
    for group in &requests::TABLE.group {
        let kinds = || Kind::all().iter().filter(|it| it.is_in(group));
        let is_request =
            |name: &&str| ["*", "NODES"].contains(name) || kinds().any(|it| it.rule.name == *name);
        unknown.extend(group.requests.split_whitespace().filter(|it| !is_request(it)));
        let known: BTreeSet<&str> =
            kinds().flat_map(editors).flat_map(|it| it.fields).map(|it| it.name).collect();
        let lists = group.values.keys().chain(group.never.keys()).chain([
            &group.always,
            &group.shown,
            &group.alone,
        ]);
        unknown.extend(lists.flat_map(|it| it.split_whitespace()).filter(|it| !known.contains(it)));
    }
    assert!(unknown.is_empty(), "{unknown:?}");
}

#[test]
fn every_honoured_setting_is_drawn_or_has_a_reason() {
    let site = |select: &str| -> Files {
        let slurm =
            ["PartitionName=small Nodes=n[1-2]", "GresTypes=gpu", "Licenses=tool:2", select];
        let files = [("slurm.conf", &slurm[..]), ("gres.conf", &["Name=gpu File=/dev/gpu0"])];
        files
            .map(|(name, lines)| (name.into(), lines.iter().map(|it| (*it).into()).collect()))
            .into()
    };
    let sites = [
        "SelectTypeParameters=CR_Core",
        "SelectTypeParameters=CR_Memory\nSelectType=select/linear",
        "PreemptMode=GANG",
    ];
    let is_drawn = |item: &Item| {
        item.values().iter().any(|value| sites.iter().any(|it| item.add(&mut site(it), value)))
    };
    let has_reason = |item: &Item| settings::TABLE.never.values().any(|names| item.is_in(names));
    let missing: Vec<String> = Item::all()
        .into_iter()
        .filter(|it| !is_drawn(it) && !has_reason(it))
        .map(|it| it.name)
        .collect();
    assert!(missing.is_empty(), "give these values or a reason in settings.toml: {missing:#?}");
}

#[test]
fn the_table_of_settings_names_only_honoured_items() {
    let (table, items) = (&*settings::TABLE, Item::all());
    let lists = table.values.keys().chain(table.with.keys()).chain(table.never.values());
    let names = lists.flat_map(|it| it.split_whitespace());
    let unknown: Vec<&str> = names.filter(|name| !items.iter().any(|it| it.is_in(name))).collect();
    assert!(unknown.is_empty(), "{unknown:?}");
}
