//! `PrivateData`, hidden partitions and roles.

use super::*;

/// Every query that PrivateData=jobs filters, without the node allocations that sinfo shows too.
fn job_queries() -> Vec<Value> {
    let kinds = ["jobs", "plan", "timeline", "count_jobs", "usage"];
    let mut queries = kinds.map(|kind| json!({"query": kind, "all": true, "by": "name"})).to_vec();
    queries.push(json!({"query": "jobs", "search": "bob", "all": true}));
    queries
}

fn ids(site: &Site, uid: u32, all: bool) -> String {
    column(&site.ask_as(uid, json!({"query": "jobs", "all": all})).unwrap()["rows"], "job_id")
}

#[test]
fn private_jobs_are_listed_for_their_owner_coordinators_and_operators() {
    let site = Site::new("PrivateData=jobs");
    assert_eq!(ids(&site, ALICE, true), "1 5 6");
    assert_eq!(ids(&site, BOB, true), "2 3 4 7");
    assert_eq!(ids(&site, CAROL, true), "2 3 4 7");
    assert_eq!(ids(&site, OPERATOR, false), "1 2 3 4 5 6 7");
}

#[test]
fn private_jobs_leave_no_trace_in_totals() {
    let site = Site::new("PrivateData=jobs,usage");
    let ask = |query| site.ask_as(ALICE, query).unwrap();
    for query in job_queries() {
        let reply = ask(query).to_string();
        let traces = ["bob", "science", "sweep", "Eval", "hidden"];
        assert!(!traces.iter().any(|trace| reply.contains(trace)), "{reply}");
    }
    assert_eq!(ask(json!({"query": "jobs", "filter": "user=bob"}))["total"], 0);
    assert_eq!(ask(json!({"query": "plan", "filter": "id=2"}))["jobs"]["total"], 0);
    assert_eq!(ask(json!({"query": "summary"}))["jobs"]["count"], 3);
    let partitions = ask(json!({"query": "partitions", "all": true}));
    assert_eq!(column(&partitions["rows"], "pending_jobs"), "2 0");
    assert_eq!(column(&partitions["rows"], "running_jobs"), "1 0");
    let node = site.ask_as(BOB, json!({"query": "node", "name": "n1"})).unwrap();
    assert_eq!((&node["node"]["jobs"], &node["jobs"]["total"]), (&json!(0), &json!(0)));
    assert_eq!(node["jobs"]["rows"], json!([]));
    assert_eq!(
        site.ask_as(BOB, json!({"query": "count_nodes", "filter": "jobs>0"})).unwrap()["count"],
        0
    );
}

#[test]
fn a_private_job_fails_like_a_missing_one() {
    let (site, empty) = (Site::new("PrivateData=jobs"), Site::empty("PrivateData=jobs"));
    for kind in ["job", "explain", "history"] {
        for id in ["2", "3", "3_2", "3_4", "7"] {
            let query = json!({"query": kind, "id": id});
            let error = site.ask_as(ALICE, query.clone()).unwrap_err();
            assert_eq!(Err(error), empty.ask_as(ALICE, query.clone()), "{query}");
            assert!(site.ask_as(CAROL, query).is_ok());
        }
    }
}

#[test]
fn hidden_and_restricted_partitions_are_listed_on_demand() {
    let site = Site::new("PartitionName=staff Nodes=n4 AllowGroups=bob");
    assert_eq!(ids(&site, BOB, false), "1 2 3 5 6 7");
    assert_eq!(ids(&site, BOB, true), "1 2 3 4 5 6 7");
    let listed = |uid, all: bool| {
        column(
            &site.ask_as(uid, json!({"query": "partitions", "all": all})).unwrap()["rows"],
            "name",
        )
    };
    assert_eq!([listed(ALICE, false), listed(BOB, false)], ["main", "main staff"]);
    assert_eq!([listed(ALICE, true), listed(OPERATOR, false)], ["main cellar staff"; 2]);
    let node = site.ask_as(BOB, json!({"query": "node", "name": "n4"})).unwrap();
    assert_eq!(node["node"]["partitions"], json!(["staff"]));
    assert!(site.ask_as(BOB, json!({"query": "job", "id": "4"})).is_ok(), "as scontrol show job");
}

#[test]
fn private_tables_are_denied() {
    let kind = |site: &Site, query: &Value| {
        assert!(site.ask_as(OPERATOR, query.clone()).is_ok());
        site.ask_as(ALICE, query.clone()).err().map(|error| error.kind)
    };
    let site = Site::new("PrivateData=nodes");
    for query in ["node", "nodes", "count_nodes", "node_map"] {
        assert_eq!(kind(&site, &json!({"query": query, "name": "n1"})), Some(ErrorKind::Denied));
    }
    let ask = |site: &Site, query: &str| site.ask_as(ALICE, json!({"query": query})).unwrap();
    assert_eq!(ask(&site, "summary")["nodes"], Value::Null);
    assert_eq!(column(&ask(&site, "partitions")["rows"], "cpus_allocated"), "null");
    let site = Site::new("PrivateData=partitions");
    for query in [
        json!({"query": "partitions"}),
        json!({"query": "nodes", "filter": "partition=main"}),
        json!({"query": "nodes", "sort": "partition"}),
        json!({"query": "count_nodes", "by": "partition"}),
    ] {
        assert_eq!(kind(&site, &query), Some(ErrorKind::Denied), "{query}");
    }
    assert!(!ask(&site, "nodes").to_string().contains("main"));
}

#[test]
fn private_usage_shows_own_and_coordinated_associations() {
    let site = Site::new("PrivateData=usage");
    let shares = |uid| site.ask_as(uid, json!({"query": "usage"})).unwrap()["shares"].take();
    assert_eq!(column(&shares(ALICE), "user"), "alice");
    assert_eq!(column(&shares(CAROL), "user"), "null bob carol");
    assert_eq!(column(&shares(CAROL), "depth"), "1 2 2");
    assert_eq!(column(&shares(CAROL), "shares_raw"), "3 1 1");
    assert_eq!(shares(OPERATOR), shares(0));
}

#[test]
fn mcs_labels_decide_instead_of_coordinators() {
    let lines = "PrivateData=jobs\nMCSPlugin=mcs/account\nMCSParameters=enforced,privatedata";
    let mut site = Site::empty(lines);
    for uid in [ALICE, BOB, CAROL] {
        site.submit(spec(uid, "labelled", 1, 1));
    }
    assert_eq!([ids(&site, ALICE, true), ids(&site, BOB, true)], ["1", "2 3"]);
}
