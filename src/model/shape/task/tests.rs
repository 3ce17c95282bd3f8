//! Masks and devices of tasks.

use flurm_base::BitSet;

use super::*;

/// Two sockets of two cores of two threads, whose second threads are numbered last.
fn topology() -> Topology {
    Topology {
        sockets: 2,
        cores_per_socket: 2,
        threads_per_core: 2,
        one_thread: false,
        order: vec![0, 4, 1, 5, 2, 6, 3, 7],
        domains: Vec::new(),
    }
}

fn request(cores: &[usize], tasks: u32, cpus_per_task: u32) -> BindRequest {
    let mut set = BitSet::new();
    cores.iter().for_each(|core| _ = set.insert(*core));
    BindRequest { tasks, cpus_per_task, cores: set, cores_said: 4, ..BindRequest::default() }
}

fn list(request: &BindRequest) -> Result<String, String> {
    Binding::of_step(&topology(), request).map(|binding| binding.list.unwrap_or_default())
}

#[test]
fn tasks_that_fill_cores_or_sockets_are_bound_to_them() {
    assert_eq!(list(&request(&[0, 2], 2, 1)), Ok("0x11,0x44".into()), "a core for each");
    assert_eq!(list(&request(&[0, 1, 2, 3], 2, 1)), Ok("0x33,0xCC".into()), "a socket for each");
    assert_eq!(list(&request(&[0], 2, 1)), Ok("0x01,0x10".into()), "a thread for each");
    assert_eq!(list(&request(&[0, 1, 2], 1, 1)), Ok("0x77".into()), "all for one");
}

#[test]
fn granularity_can_be_requested() {
    let with =
        |kind, distribution| BindRequest { kind, distribution, ..request(&[0, 1, 2, 3], 2, 1) };
    assert_eq!(list(&with(bind::CORES, 0)), Ok("0x11,0x44".into()));
    assert_eq!(list(&with(bind::CORES, 0x22)), Ok("0x11,0x22".into()), "in blocks");
    assert_eq!(list(&with(bind::THREADS, 0x22)), Ok("0x01,0x10".into()));
    assert_eq!(list(&with(bind::SOCKETS, 0x22)), Ok("0x33,0x33".into()));
    let two = BindRequest {
        distribution: 0x32,
        ..BindRequest { kind: bind::CORES, ..request(&[0, 1, 2, 3], 1, 2) }
    };
    assert_eq!(list(&two), Ok("0x55".into()), "fcyclic spreads one task over sockets");
}

#[test]
fn lists_stay_within_what_is_granted() {
    let with =
        |kind, list: &str| BindRequest { kind, list: Some(list.into()), ..request(&[0, 1], 2, 1) };
    assert_eq!(list(&with(bind::MAP, "0,5")), Ok("0,5".into()));
    assert!(list(&with(bind::MAP, "0,2")).unwrap_err().contains("allocated CPUs are: 0x33."));
    assert_eq!(list(&with(bind::MASK, "0x3,11")), Ok("3,11".into()));
    assert!(list(&with(bind::MASK, "0x7")).is_err());
    let rank = list(&with(bind::RANK, "")).unwrap_err();
    assert_eq!(rank, "Entire node must be allocated for rank");
    assert_eq!(list(&with(bind::NONE, "")), Ok("0x33".into()), "confined to the allocation");
    let whole = BindRequest { kind: bind::NONE, ..request(&[0, 1, 2, 3], 1, 1) };
    let binding = Binding::of_step(&topology(), &whole).unwrap();
    assert_eq!((binding.kind, binding.cpus(&topology(), 0)), (bind::NONE, None));
}

#[test]
fn cpu_ids_wrap_on_a_smaller_machine() {
    let small = Topology { order: vec![0, 1], ..topology() };
    let binding = Binding::of_step(&small, &request(&[3], 1, 1)).unwrap();
    let cpus: Vec<usize> = binding.cpus(&small, 0).unwrap().iter().collect();
    assert_eq!(cpus, [0, 1]);
}

#[test]
fn each_task_finds_its_own_item() {
    let binding = |kind, list: &str| Binding { kind, list: Some(list.into()) };
    let cpus = |binding: &Binding, task| {
        binding.cpus(&topology(), task).map(|cpus| cpus.iter().collect::<Vec<usize>>())
    };
    let masks = binding(bind::MASK, "0x1,0x12");
    assert_eq!([0, 1, 2].map(|task| cpus(&masks, task)), [vec![0], vec![1, 4], vec![0]].map(Some));
    assert_eq!(cpus(&binding(bind::MAP, "0x3"), 5), Some(vec![3]));
    assert_eq!(cpus(&binding(bind::DOMAIN_MAP, "1"), 0), Some(vec![2, 3, 6, 7]));
    assert_eq!(cpus(&binding(bind::DOMAIN_MASK, "0x3"), 0), Some((0..8).collect()));
    assert_eq!(cpus(&binding(bind::MASK, "xyz"), 0), None);
    assert_eq!(cpus(&Binding::default(), 0), None);
}

#[test]
fn binding_is_exported_and_reported() {
    let binding = Binding { kind: bind::VERBOSE | bind::MASK, list: Some("0x01,0x10".into()) };
    let variables: Vec<String> =
        binding.variables().into_iter().map(|(key, value)| format!("{key}={value}")).collect();
    let expected = [
        "SLURM_CPU_BIND=verbose,mask_cpu:0x01,0x10",
        "SLURM_CPU_BIND_LIST=0x01,0x10",
        "SLURM_CPU_BIND_TYPE=mask_cpu:",
        "SLURM_CPU_BIND_VERBOSE=verbose",
    ];
    assert_eq!(variables, expected);
    let cpus = binding.cpus(&topology(), 1).unwrap();
    let message = binding.said("n1", (3, 1, 77), &cpus).unwrap();
    assert_eq!(message, "cpu-bind=MASK - n1, task  3  1 [77]: mask 0x10 set");
    assert_eq!(Binding::default().variables(), []);
}

#[test]
fn mps_is_exported_as_a_percentage_of_its_gpu() {
    let mut share = DeviceShare::new(DeviceKind::Mps);
    share.installed.insert(1, Device { capacity: 200, ..Device::default() });
    (share.count, share.amounts) = (Some(50), [(1, 50)].into());
    let mut variables = Variables::default();
    DeviceShare::export_all(&[share], Scope::Job, &mut variables);
    let expected = ["CUDA_MPS_ACTIVE_THREAD_PERCENTAGE=25", "CUDA_VISIBLE_DEVICES=1"];
    assert_eq!(variables.applied_to(&[])[..2], expected);
}
