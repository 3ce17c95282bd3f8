//! Access ends with its grant: deleted users, lost groups and dashboard sessions.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, eventually, http, skip};

use crate::operations::environment::{start, with_own_names};
use crate::upgrades::flurm;
use crate::{ALICE, alice, ended, first_text};

const JWT: &str = "AuthAltParameters=jwt_key=FOLDER/jwt.key";

/// Waits until the scheduler has given a pending job a reason with this text.
fn waits(client: &Client, id: u32, reason: &str) {
    eventually(&format!("job {id} waits for {reason}"), || {
        let shown = client.run("squeue", &["-ah", "-j", &id.to_string(), "-o", "%T %r"]).ok();
        if shown.starts_with("PENDING") && shown.contains(reason) { Ok(()) } else { Err(shown) }
    });
}

#[test]
fn a_job_starts_with_its_owners_present_groups_and_only_while_they_admit_it() {
    if against_slurm() {
        return skip("Slurm keeps the groups of the submission");
    }
    let shape = ClusterSpec::small().nodes(1).line("PartitionName=lab Nodes=ALL AllowGroups=lab");
    let cluster = with_own_names(&shape.line("AuthAltTypes=auth/jwt").line(JWT), "revocation");
    let (root, alice) = (cluster.client(), alice(&cluster));
    let [groups, users] =
        ["group", "passwd"].map(|it| fs::read_to_string(cluster.folder.join(it)).unwrap());
    let write = |file: &str, text: &str| fs::write(cluster.folder.join(file), text).unwrap();
    let scontrol = |line: &str| root.run("scontrol", &Vec::from_iter(line.split(' '))).ok();
    let member = format!("{groups}lab:x:47011:{ALICE}\nnew:x:47012:\n");
    write("group", &member);
    write_key(&cluster.folder);
    start(&cluster, &["c1", "n1"]);
    cluster.wait_idle();
    scontrol("create ReservationName=r StartTime=now Duration=60 Nodes=n1 CoreCnt=1 Groups=lab");
    let submit = |options: &[&str]| {
        alice.sbatch(&[&["-H", "-t1"], options].concat(), "id -G > groups.$SLURM_JOB_ID")
    };
    let [listed, reserved, plain, closed, orphan] =
        [&["-p", "lab"][..], &["--reservation=r"], &[], &[], &[]].map(submit);

    write("group", &format!("{groups}lab:x:47011:\nnew:x:47012:{ALICE}\n"));
    scontrol("reconfigure");
    scontrol(&format!("release {listed},{reserved},{plain}"));
    let found = first_text(&cluster.work().join(format!("groups.{plain}")));
    assert!(found.contains("47012") && !found.contains("47011"), "{found}");
    waits(&root, listed, "not in group permitted");
    waits(&root, reserved, "Reservation");

    scontrol("update PartitionName=main AllowGroups=lab");
    scontrol(&format!("release {closed}"));
    waits(&root, closed, "not in group permitted");
    write("group", &member);
    scontrol("reconfigure");
    for id in [listed, reserved, closed] {
        assert_eq!(ended(&root, id).get("JobState"), "COMPLETED");
    }

    let token = alice.run("scontrol", &["token"]).ok();
    let holder = alice.clone().with("SLURM_JWT", token.trim().trim_start_matches("SLURM_JWT="));
    holder.run("squeue", &[]).ok();
    write(
        "passwd",
        &String::from_iter(users.split_inclusive('\n').filter(|it| !it.starts_with(ALICE))),
    );
    scontrol("reconfigure");
    scontrol(&format!("release {orphan}"));
    waits(&root, orphan, "is not known");
    holder.run("squeue", &[]).refused();
    alice.try_sbatch(&[], "true").refused();
    write("passwd", &users);
    assert_eq!(ended(&root, orphan).get("JobState"), "COMPLETED");
}

/// Sends a request to the dashboard's API, and returns the status and a reader of the body.
fn send(cluster: &Cluster, controller: u16, line: &str, token: &str) -> (u16, impl std::io::Read) {
    let (method, resource) = line.split_once(' ').unwrap();
    let (address, path) = (
        http::controller(cluster, &format!("c{controller}")),
        format!("/dashboard/api/{resource}"),
    );
    let (head, body) =
        http::send(method, address, &path, &[("X-SLURM-USER-TOKEN", token)]).unwrap();
    (head.status, body)
}

fn sign_in(cluster: &Cluster, user: &Client) -> String {
    let link = flurm(user, &["dashboard"]).ok();
    let (_, body) = send(cluster, 1, "POST sign-in", link.trim().split_once("#login=").unwrap().1);
    let session: serde_json::Value = serde_json::from_reader(body).unwrap();
    session["token"].as_str().unwrap().to_owned()
}

/// Writes the key of [`JWT`].
fn write_key(dir: &Path) {
    fs::write(dir.join("jwt.key"), [7; 32]).unwrap();
    fs::set_permissions(dir.join("jwt.key"), fs::Permissions::from_mode(0o600)).unwrap();
}

#[test]
fn a_session_ends_at_its_sign_out_on_every_controller_and_obeys_the_token_limits() {
    if against_slurm() {
        return skip("Slurm has no dashboard");
    }
    let shape = ClusterSpec::replicated().nodes(1).line("AuthAltTypes=auth/jwt").line(JWT);
    let cluster = Cluster::prepared(&shape, |dir| {
        write_key(dir);
        let text = fs::read_to_string(dir.join("flurm.conf")).unwrap_or_default();
        fs::write(dir.join("flurm.conf"), text + "Dashboard=yes\n").unwrap();
    });
    let (root, alice) = (cluster.client(), alice(&cluster));
    let expect = |wanted: u16, token: &str| {
        for controller in 1..=3 {
            eventually(&format!("c{controller} answers with {wanted}"), || {
                let found = send(&cluster, controller, "GET viewer", token).0;
                if found == wanted { Ok(()) } else { Err(found) }
            });
        }
    };
    let (first, of_root) = (sign_in(&cluster, &alice), sign_in(&cluster, &root));
    expect(200, &first);
    assert_eq!(send(&cluster, 2, "POST sign-out", &first).0, 200);
    assert_eq!(send(&cluster, 2, "GET viewer", &first).0, 401);
    expect(401, &first);
    let second = sign_in(&cluster, &alice);
    expect(200, &second);

    let conf = fs::read_to_string(cluster.slurm_conf()).unwrap();
    let limit = |option: &str| {
        let text = conf.replace("AuthAltParameters=", &format!("AuthAltParameters={option},"));
        fs::write(cluster.slurm_conf(), text).unwrap();
        root.run("scontrol", &["reconfigure"]).ok();
    };
    limit("max_token_lifespan=1");
    expect(401, &second);
    expect(200, &of_root);
    limit("disable_token_creation");
    eventually("links are refused", || {
        let ran = flurm(&alice, &["dashboard"]);
        if ran.err.contains("disable_token_creation") { Ok(()) } else { Err(ran) }
    });
}
