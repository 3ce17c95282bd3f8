//! Filters, search, sorting, paging and grouping.

use super::*;

const ARRAY: &str = "3_[1-3,5-10%2]";

#[test]
fn job_filters_select_rows() {
    let site = Site::new("");
    for (filter, ids) in [
        ("", "1 2 ARRAY 4 5+0 5+1 3_4"),
        ("state=running", "1 4"),
        ("STATE=r,Ca", "1 4 3_4"),
        ("state=finished", "3_4"),
        ("state=active state!=PD", "1 4"),
        ("user=bob state=pending", "2 ARRAY"),
        ("user=1000", "1 5+0 5+1"),
        ("user!=alice,bob", ""),
        ("account=ARTS cpus>1", "1 5+1"),
        ("cpus>=2 cpus<=3", "2 5+1"),
        ("cpus=2,12", "1 2"),
        ("name~EVAL", "2"),
        ("name!~e", "1"),
        ("name=\"Eval run\",'train'", "1 2"),
        ("name=eval", ""),
        ("comment=\"\" partition=cellar", "4"),
        ("node=n[3,4],x state=running", "1 4"),
        ("id=3,5", "ARRAY 5+0 5+1 3_4"),
        ("id=7", "3_4"),
        ("id>3", "4 5+0 5+1"),
        ("mem>1G", "1"),
        ("timelimit>=1h", "1 4"),
        ("timelimit=10", "2"),
        ("elapsed>90s", "1 4"),
        ("end<now", "3_4"),
        ("state=R end<now+1h", "1"),
        ("exit=0", "3_4"),
    ] {
        let page = site.ask(json!({"query": "jobs", "filter": filter}));
        assert_eq!(column(&page["rows"], "id"), ids.replace("ARRAY", ARRAY), "{filter}");
    }
    for (search, ids) in [("RUN bob", "2"), ("3_9", ARRAY), ("5+1", "5+1"), ("cell", "4")] {
        let page = site.ask(json!({"query": "jobs", "search": search}));
        assert_eq!(column(&page["rows"], "id"), ids, "{search}");
    }
}

#[test]
fn node_filters_select_rows() {
    let site = Site::new("");
    for (filter, names) in [
        ("name=n[2-3,9]", "n2 n3"),
        ("name!=n1,n2", "n3 n4"),
        ("state=mixed", "n4"),
        ("state=drain,down*", ""),
        ("feature=fast", "n1 n2"),
        ("feature!=red mem<2G partition=main", "n3"),
        ("idlecpus>0 jobs=1", "n4"),
    ] {
        let page = site.ask(json!({"query": "nodes", "filter": filter}));
        assert_eq!(column(&page["rows"], "name"), names, "{filter}");
    }
}

#[test]
fn a_bad_query_names_its_fault() {
    let site = Site::new("");
    let many = format!("cpus={}", ["1"; 65].join(","));
    for (filter, message) in [
        ("colour=red", "unknown job field `colour`; the fields are: id, name,"),
        ("pending", "`pending` is not a condition"),
        ("cpus > 4", "`cpus` is not a condition"),
        ("é=1", "is not a condition"),
        ("cpus=", "`cpus=` lacks a value"),
        ("cpus=1,", "lacks a value"),
        ("cpus=many", "cpus: `many` is not a whole number"),
        ("cpus<1,2", "only = and != take a list"),
        ("cpus~4", "applies only to text"),
        ("name<a", "text cannot be ordered"),
        ("name=\"open", "no closing quote"),
        ("name='a'b", "after the closing quote"),
        ("state=sleeping", "unknown value `sleeping`; use one of: active, finished, pending"),
        ("mem>4X", "is not a size"),
        ("id=3_4", "whole array"),
        ("node=n[1-", "unbalanced brackets"),
        ("node=a[1-40000] node=b[1-40000]", "more than 65536 nodes"),
        (&many, "more than 64 values"),
        (&"x".repeat(5_000), "longer than 4096 bytes"),
    ] {
        let error = site.ask_as(0, json!({"query": "jobs", "filter": filter})).unwrap_err();
        assert!(error.kind == ErrorKind::Invalid && error.message.contains(message), "{error}");
    }
    for query in [
        json!({"query": "jobs", "sort": "-"}),
        json!({"query": "nodes", "sort": "user"}),
        json!({"query": "count_jobs", "by": "colour"}),
        json!({"query": "node_map", "search": "a b c d e f g h i"}),
    ] {
        assert_eq!(site.ask_as(0, query).unwrap_err().kind, ErrorKind::Invalid);
    }
}

#[test]
fn pages_add_up_to_the_sorted_list_for_every_field() {
    let site = Site::new("");
    for (query, fields, key) in [("jobs", job_fields(), "id"), ("nodes", node_fields(), "name")] {
        let descending = fields.iter().map(|field| format!("-{field}"));
        for sort in descending.chain(fields.iter().chain(&[""]).map(|field| (*field).to_owned())) {
            let page = |offset: usize, limit: usize| {
                site.ask(json!({"query": query, "sort": sort, "offset": offset, "limit": limit}))
            };
            let pages = [0, 3, 6].map(|offset| column(&page(offset, 3)["rows"], key));
            assert_eq!(pages.join(" ").trim(), column(&page(0, 50)["rows"], key), "{sort}");
        }
    }
    let sorted =
        |sort: &str| column(&site.ask(json!({"query": "jobs", "sort": sort}))["rows"], "job_id");
    assert_eq!(sorted("-cpus"), "1 6 2 3 4 5 7", "ties keep the order of the IDs");
    assert_eq!(sorted("name"), "2 5 6 4 3 7 1");
    assert_eq!((sorted("exit"), sorted("-exit")), ("7 1 2 3 4 5 6".into(), sorted("exit")));
    let beyond =
        json!({"query": "jobs", "sort": "name", "offset": usize::MAX, "limit": usize::MAX});
    let expected = json!({
        "reply": "jobs", "total": 7, "count": 15, "offset": usize::MAX, "limit": PAGE_MAX, "rows": []
    });
    assert_eq!(site.ask(beyond), expected);
}

#[test]
fn counts_are_grouped_by_any_field() {
    let site = Site::new("");
    for (query, by, values, counts) in [
        ("count_jobs", "user", "bob alice", "12 3"),
        ("count_jobs", "mem", "100M 200M 300M 1200M", "12 1 1 1"),
        ("count_jobs", "exit", " 0", "14 1"),
        ("count_nodes", "feature", "blue fast red", "2 2 2"),
    ] {
        let groups = &site.ask(json!({"query": query, "by": by}))["groups"];
        assert_eq!((&*column(groups, "value"), &*column(groups, "count")), (values, counts));
    }
    for by in job_fields() {
        assert_eq!(site.ask(json!({"query": "count_jobs", "by": by}))["count"], 15, "{by}");
    }
    let named: Vec<_> = names::job_states().map(|(name, _)| name.to_lowercase()).collect();
    assert_eq!(job_states()[2..], named);
}
