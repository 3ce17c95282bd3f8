//! PMI tests with two nodes of two tasks each and a mock srun.

use flurm_base::JobId;

use crate::pmi::{Action, KeyValueSpace};
use crate::step::{Mpi, StepOrder};

fn space(node: u32) -> KeyValueSpace {
    KeyValueSpace::new(&StepOrder {
        job: JobId(7),
        step: 0,
        node_name: format!("n{}", node + 1),
        node_id: node,
        ntasks: 4,
        tasks: vec![node * 2, node * 2 + 1],
        environment: vec!["SLURM_PMI2_PROC_MAPPING=(vector,(0,2,2))".into()],
        mpi: Mpi::Pmi2,
        ..crate::step::tests::order()
    })
}

/// Returns a space whose tasks have sent `init`.
fn opened(node: u32, version: [u8; 2]) -> KeyValueSpace {
    let mut space = space(node);
    for task in 0..2 {
        let [major, minor] = version;
        let line = format!("cmd=init pmi_version={major} pmi_subversion={minor}\n");
        assert!(call(&mut space, task, &line).contains("cmd=response_to_init rc=0"));
    }
    space
}

/// Sends a request and returns the reply; panics on any other action.
fn call(space: &mut KeyValueSpace, task: usize, text: &str) -> String {
    let actions = space.on_bytes(task, text.as_bytes());
    let [Action::Answer { task: answered, bytes }] = actions.as_slice() else {
        panic!("{actions:?}")
    };
    assert_eq!(*answered, task);
    String::from_utf8(bytes.clone()).unwrap()
}

/// Adds the PMI 2.0 length prefix.
fn text(request: &str) -> String {
    format!("{:<6}{request}", request.len())
}

/// Builds srun's response to the nodes' fence messages.
fn response(round: u8, fences: &[Vec<u8>]) -> Vec<u8> {
    /// Length, command, node ID, node name, node count, round.
    const FENCE_HEAD: usize = 4 + 2 + 4 + 7 + 4 + 4;
    let pairs = fences.iter().flat_map(|fence| fence[FENCE_HEAD..].to_vec());
    [0, 1, 0, 0, 0, round].into_iter().chain(pairs).collect()
}

fn fence_message(actions: &[Action]) -> Vec<u8> {
    let [Action::Tell(fence)] = actions else { panic!("{actions:?}") };
    fence.clone()
}

#[test]
fn puts_are_visible_everywhere_after_the_fence() {
    let mut nodes = [opened(0, [1, 1]), opened(1, [1, 1])];
    let put = call(&mut nodes[0], 1, "cmd=put kvsname=7.0 key=card-1 value=here\n");
    assert_eq!(put, "cmd=put_result rc=0\n");
    let get = "cmd=get kvsname=7.0 key=card-1\n";
    assert_eq!(call(&mut nodes[0], 1, get), "cmd=get_result rc=1\n", "not before the fence");
    let fences = nodes.each_mut().map(|node| {
        assert_eq!(node.on_bytes(0, b"cmd=barrier_in\n"), []);
        fence_message(&node.on_bytes(1, b"cmd=barrier_in\n"))
    });
    let response = response(1, &fences);
    for node in &mut nodes {
        let out = |task| Action::Answer { task, bytes: b"cmd=barrier_out rc=0\n".to_vec() };
        assert_eq!(node.on_srun(&response), [out(0), out(1)]);
        assert_eq!(node.on_srun(&response), [], "srun may repeat itself");
        assert_eq!(call(node, 0, get), "cmd=get_result rc=0 value=here\n");
        let mapping = call(node, 0, "cmd=get kvsname=7.0 key=PMI_process_mapping\n");
        assert_eq!(mapping, "cmd=get_result rc=0 value=(vector,(0,2,2))\n");
    }
}

#[test]
fn a_fence_that_cannot_reach_srun_ends_the_step() {
    let mut node = opened(0, [2, 0]);
    assert_eq!(node.on_bytes(0, text("cmd=kvs-fence;").as_bytes()), []);
    fence_message(&node.on_bytes(1, text("cmd=kvs-fence;").as_bytes()));
    let actions = node.on_srun_lost("gone");
    let [Action::Answer { bytes, .. }, Action::Answer { .. }, Action::EndStep(_)] =
        actions.as_slice()
    else {
        panic!("{actions:?}")
    };
    let answer = String::from_utf8_lossy(bytes);
    assert!(answer.ends_with("cmd=kvs-fence-response;rc=14;errmsg=gone;"), "{answer}");
}

#[test]
fn tasks_get_rank_size_and_limits() {
    let mut node = opened(1, [2, 0]);
    let answer = call(&mut node, 1, &text("cmd=fullinit;pmijobid=7.0;pmirank=3;threaded=FALSE;"));
    assert!(answer.contains(";rc=0;") && answer.contains(";rank=3;size=4;appnum=-1;"), "{answer}");
    let universe = call(&mut node, 1, &text("cmd=info-getjobattr;key=universeSize;"));
    assert!(universe.ends_with(";found=TRUE;value=4;"), "{universe}");
    let mut node = opened(0, [1, 1]);
    assert_eq!(call(&mut node, 0, "cmd=get_my_kvsname\n"), "cmd=my_kvsname rc=0 kvsname=7.0\n");
    let maxes = "cmd=maxes rc=0 kvsname_max=256 keylen_max=64 vallen_max=1024\n";
    assert_eq!(call(&mut node, 0, "cmd=get_maxes\n"), maxes);
}

#[test]
fn a_task_waits_for_an_attribute_of_its_node() {
    let mut node = opened(0, [2, 0]);
    let get = text("cmd=info-getnodeattr;key=a;wait=TRUE;");
    assert_eq!(node.on_bytes(0, get.as_bytes()), []);
    let actions = node.on_bytes(1, text("cmd=info-putnodeattr;key=a;value=1;;2;").as_bytes());
    let [Action::Answer { task: 0, bytes }, Action::Answer { task: 1, .. }] = actions.as_slice()
    else {
        panic!("{actions:?}")
    };
    assert!(bytes.ends_with(b";found=TRUE;value=1;;2;"), "{actions:?}");
    let absent = call(&mut node, 0, &text("cmd=info-getnodeattr;key=b;wait=FALSE;"));
    assert!(absent.ends_with(";found=FALSE;"), "{absent}");
}

#[test]
fn abort_ends_the_step_and_invalid_input_only_the_connection() {
    let mut node = opened(0, [1, 1]);
    let actions = node.on_bytes(1, b"cmd=abort exitcode=3\n");
    assert_eq!(actions, [Action::EndStep("task 1 aborted".into())]);
    assert_eq!(node.on_bytes(0, b"nonsense\n"), []);
    assert!(node.is_over(0) && !node.is_over(1));
    assert_eq!(call(&mut node, 1, "cmd=finalize\n"), "cmd=finalize_ack rc=0\n");
    assert!(node.is_over(1));
}

#[test]
fn unsupported_commands_get_an_error_reply() {
    let mut node = opened(0, [2, 0]);
    for command in ["spawn", "ring", "job-connect"] {
        let answer = call(&mut node, 0, &text(&format!("cmd={command};")));
        assert!(answer.contains(&format!("cmd={command}-response;rc=14;errmsg=")), "{answer}");
    }
    let mut node = opened(0, [1, 1]);
    let part = |at| format!("mcmd=spawn\nnprocs=1\ntotspawns=2\nspawnssofar={at}\nendcmd\n");
    assert_eq!(node.on_bytes(0, part(1).as_bytes()), []);
    assert!(call(&mut node, 0, &part(2)).starts_with("cmd=spawn_result rc=-1 "));
}

#[test]
fn names_are_looked_up_at_srun() {
    let mut node = opened(0, [2, 0]);
    let actions = node.on_bytes(0, text("cmd=name-lookup;name=x;").as_bytes());
    let [Action::Ask { question, bytes }] = actions.as_slice() else { panic!("{actions:?}") };
    assert_eq!(bytes, b"\0\0\0\x08\0\x06\0\0\0\x02x\0");
    let answer = |answer: Option<&[u8]>| match node.on_answer(*question, answer) {
        Action::Answer { task: 0, bytes } => String::from_utf8(bytes).unwrap(),
        other => panic!("{other:?}"),
    };
    assert!(answer(Some(b"\0\0\0\x02p\0")).ends_with("cmd=name-lookup-response;rc=0;value=p;"));
    assert!(answer(Some(b"\0\0\0\0")).ends_with(";rc=1;") && answer(None).ends_with(";rc=1;"));
}
