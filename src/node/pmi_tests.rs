//! Two nodes of two tasks each, whose srun answers as the real one does.

use std::net::IpAddr;

use flurm_base::{AttemptId, JobId};

use crate::binding::Binding;
use crate::pmi::{Act, Space};
use crate::step::{Mpi, StepOrder};

fn space(node: u32) -> Space {
    Space::new(&StepOrder {
        job: JobId(7),
        attempt: AttemptId(1),
        step: 0,
        uid: 1000,
        gid: 100,
        user_name: "alice".into(),
        groups: Vec::new(),
        node_name: format!("n{}", node + 1),
        hostname: format!("n{}", node + 1),
        node_id: node,
        ntasks: 4,
        tasks: vec![node * 2, node * 2 + 1],
        cpus_on_node: 2,
        partition: "p".into(),
        argv: vec!["program".into()],
        environment: vec!["SLURM_PMI2_PROC_MAPPING=(vector,(0,2,2))".into()],
        work_dir: "/tmp".into(),
        flags: 0,
        files: [None, None, None],
        append: false,
        srun: IpAddr::from([127, 0, 0, 1]),
        io_ports: Vec::new(),
        response_ports: Vec::new(),
        io_key: None,
        release: 0x2600,
        binding: Binding::default(),
        cpus: Vec::new(),
        memory_mb: 0,
        holds: flurm_base::CgroupLimits::default(),
        address: crate::batch::NodeAddress { names: "n1".into(), pattern: "node".into() },
        windows: None,
        devices: Vec::new(),
        container: None,
        ends_together: false,
        log_level: 2,
        task_prolog: None,
        task_epilog: None,
        het: None,
        mpi: Mpi::Pmi2,
    })
}

/// A space whose tasks have opened the conversation.
fn opened(node: u32, version: [u8; 2]) -> Space {
    let mut space = space(node);
    for task in 0..2 {
        let [major, minor] = version;
        let line = format!("cmd=init pmi_version={major} pmi_subversion={minor}\n");
        assert!(say(&mut space, task, &line).contains("cmd=response_to_init rc=0"));
    }
    space
}

/// What a task is answered; panics when there is anything else to do.
fn say(space: &mut Space, task: usize, text: &str) -> String {
    let acts = space.on_bytes(task, text.as_bytes());
    let [Act::Answer { task: answered, bytes }] = acts.as_slice() else { panic!("{acts:?}") };
    assert_eq!(*answered, task);
    String::from_utf8(bytes.clone()).unwrap()
}

/// A request of version 2.0, with its length.
fn text(request: &str) -> String {
    format!("{:<6}{request}", request.len())
}

/// What srun makes of the fences of all nodes.
fn response(round: u8, fences: &[Vec<u8>]) -> Vec<u8> {
    /// Length, command, node, its name, how many nodes, round.
    const FENCE_HEAD: usize = 4 + 2 + 4 + 7 + 4 + 4;
    let pairs = fences.iter().flat_map(|fence| fence[FENCE_HEAD..].to_vec());
    [0, 1, 0, 0, 0, round].into_iter().chain(pairs).collect()
}

fn told(acts: &[Act]) -> Vec<u8> {
    let [Act::Tell(fence)] = acts else { panic!("{acts:?}") };
    fence.clone()
}

#[test]
fn what_a_task_has_put_is_known_everywhere_after_the_fence() {
    let mut nodes = [opened(0, [1, 1]), opened(1, [1, 1])];
    let put = say(&mut nodes[0], 1, "cmd=put kvsname=7.0 key=card-1 value=here\n");
    assert_eq!(put, "cmd=put_result rc=0\n");
    let get = "cmd=get kvsname=7.0 key=card-1\n";
    assert_eq!(say(&mut nodes[0], 1, get), "cmd=get_result rc=1\n", "not before the fence");
    let fences = nodes.each_mut().map(|node| {
        assert_eq!(node.on_bytes(0, b"cmd=barrier_in\n"), []);
        told(&node.on_bytes(1, b"cmd=barrier_in\n"))
    });
    let response = response(1, &fences);
    for node in &mut nodes {
        let out = |task| Act::Answer { task, bytes: b"cmd=barrier_out rc=0\n".to_vec() };
        assert_eq!(node.on_srun(&response), [out(0), out(1)]);
        assert_eq!(node.on_srun(&response), [], "srun may repeat itself");
        assert_eq!(say(node, 0, get), "cmd=get_result rc=0 value=here\n");
        let mapping = say(node, 0, "cmd=get kvsname=7.0 key=PMI_process_mapping\n");
        assert_eq!(mapping, "cmd=get_result rc=0 value=(vector,(0,2,2))\n");
    }
}

#[test]
fn a_fence_that_srun_does_not_hear_of_ends_the_step() {
    let mut node = opened(0, [2, 0]);
    assert_eq!(node.on_bytes(0, text("cmd=kvs-fence;").as_bytes()), []);
    told(&node.on_bytes(1, text("cmd=kvs-fence;").as_bytes()));
    let acts = node.on_srun_lost("gone");
    let [Act::Answer { bytes, .. }, Act::Answer { .. }, Act::EndStep(_)] = acts.as_slice() else {
        panic!("{acts:?}")
    };
    let answer = String::from_utf8_lossy(bytes);
    assert!(answer.ends_with("cmd=kvs-fence-response;rc=14;errmsg=gone;"), "{answer}");
}

#[test]
fn tasks_learn_who_they_are() {
    let mut node = opened(1, [2, 0]);
    let answer = say(&mut node, 1, &text("cmd=fullinit;pmijobid=7.0;pmirank=3;threaded=FALSE;"));
    assert!(answer.contains(";rc=0;") && answer.contains(";rank=3;size=4;appnum=-1;"), "{answer}");
    let universe = say(&mut node, 1, &text("cmd=info-getjobattr;key=universeSize;"));
    assert!(universe.ends_with(";found=TRUE;value=4;"), "{universe}");
    let mut node = opened(0, [1, 1]);
    assert_eq!(say(&mut node, 0, "cmd=get_my_kvsname\n"), "cmd=my_kvsname rc=0 kvsname=7.0\n");
    let maxes = "cmd=maxes rc=0 kvsname_max=256 keylen_max=64 vallen_max=1024\n";
    assert_eq!(say(&mut node, 0, "cmd=get_maxes\n"), maxes);
}

#[test]
fn a_task_waits_for_an_attribute_of_its_node() {
    let mut node = opened(0, [2, 0]);
    let get = text("cmd=info-getnodeattr;key=a;wait=TRUE;");
    assert_eq!(node.on_bytes(0, get.as_bytes()), []);
    let acts = node.on_bytes(1, text("cmd=info-putnodeattr;key=a;value=1;;2;").as_bytes());
    let [Act::Answer { task: 0, bytes }, Act::Answer { task: 1, .. }] = acts.as_slice() else {
        panic!("{acts:?}")
    };
    assert!(bytes.ends_with(b";found=TRUE;value=1;;2;"), "{acts:?}");
    let absent = say(&mut node, 0, &text("cmd=info-getnodeattr;key=b;wait=FALSE;"));
    assert!(absent.ends_with(";found=FALSE;"), "{absent}");
}

#[test]
fn an_abort_ends_the_step_and_nonsense_only_the_conversation() {
    let mut node = opened(0, [1, 1]);
    let acts = node.on_bytes(1, b"cmd=abort exitcode=3\n");
    assert_eq!(acts, [Act::EndStep("task 1 has aborted it".into())]);
    assert_eq!(node.on_bytes(0, b"nonsense\n"), []);
    assert!(node.is_over(0) && !node.is_over(1));
    assert_eq!(say(&mut node, 1, "cmd=finalize\n"), "cmd=finalize_ack rc=0\n");
    assert!(node.is_over(1));
}

#[test]
fn what_is_not_served_is_refused_so_that_no_task_waits_for_ever() {
    let mut node = opened(0, [2, 0]);
    for command in ["spawn", "ring", "job-connect"] {
        let answer = say(&mut node, 0, &text(&format!("cmd={command};")));
        assert!(answer.contains(&format!("cmd={command}-response;rc=14;errmsg=")), "{answer}");
    }
    let mut node = opened(0, [1, 1]);
    let part = |at| format!("mcmd=spawn\nnprocs=1\ntotspawns=2\nspawnssofar={at}\nendcmd\n");
    assert_eq!(node.on_bytes(0, part(1).as_bytes()), []);
    assert!(say(&mut node, 0, &part(2)).starts_with("cmd=spawn_result rc=-1 "));
}

#[test]
fn names_are_looked_up_at_srun() {
    let mut node = opened(0, [2, 0]);
    let acts = node.on_bytes(0, text("cmd=name-lookup;name=x;").as_bytes());
    let [Act::Ask { question, bytes }] = acts.as_slice() else { panic!("{acts:?}") };
    assert_eq!(bytes, b"\0\0\0\x08\0\x06\0\0\0\x02x\0");
    let answer = |answer: Option<&[u8]>| match node.on_answer(*question, answer) {
        Act::Answer { task: 0, bytes } => String::from_utf8(bytes).unwrap(),
        other => panic!("{other:?}"),
    };
    assert!(answer(Some(b"\0\0\0\x02p\0")).ends_with("cmd=name-lookup-response;rc=0;value=p;"));
    assert!(answer(Some(b"\0\0\0\0")).ends_with(";rc=1;") && answer(None).ends_with(";rc=1;"));
}
