//! The handshake and the encryption, between two ends of an in-memory connection.

use flurm_base::BoxError;
use sha2::{Digest, Sha256};
use tokio::io::{AsyncWriteExt, DuplexStream, duplex};
use tokio::sync::Mutex;

use super::cipher::Ciphers;
use super::describe::describe;
use super::error::ConnectionError;
use super::frame::{self, FrameError, Kind};
use super::handshake::{self, Accepted, Handshake, Hello, Lane, Side};
use crate::codec;

const MAX: usize = 1 << 20;

/// Proves with a hash of a secret and the challenge.
struct Secret(u8);

impl Handshake for Secret {
    async fn prove(&self, challenge: &[u8; 32]) -> Result<Vec<u8>, BoxError> {
        Ok(Sha256::new().chain_update([self.0]).chain_update(challenge).finalize().to_vec())
    }

    async fn verify(&self, _peer: u64, challenge: &[u8; 32], proof: &[u8]) -> Result<(), BoxError> {
        if self.prove(challenge).await? == proof { Ok(()) } else { Err("wrong proof".into()) }
    }
}

/// Has no secret: accepts any proof, and presents the last one that it saw.
#[derive(Default)]
struct Parrot(Mutex<Vec<u8>>);

impl Handshake for Parrot {
    async fn prove(&self, _challenge: &[u8; 32]) -> Result<Vec<u8>, BoxError> {
        Ok(self.0.lock().await.clone())
    }

    async fn verify(
        &self,
        _peer: u64,
        _challenge: &[u8; 32],
        proof: &[u8],
    ) -> Result<(), BoxError> {
        *self.0.lock().await = proof.to_vec();
        Ok(())
    }
}

fn side(id: u64, random: u8) -> Side {
    Side { cluster: "test".to_owned(), id, random: [random; 32] }
}

async fn serve(
    mut stream: DuplexStream,
    hook: &impl Handshake,
    random: u8,
) -> Result<Accepted, ConnectionError> {
    let side = side(2, random);
    let hello = Hello::read(&mut stream, &side).await?;
    hello.welcome(&mut stream, side).await?.verify(&mut stream, hook).await
}

/// Runs a handshake from member 1 to member 2, each with a hook and a byte for its randomness.
async fn connect(
    client: (&impl Handshake, u8),
    server: (&impl Handshake, u8),
) -> (Result<Ciphers, ConnectionError>, Result<Accepted, ConnectionError>) {
    let (mut near, far) = duplex(MAX);
    let opening =
        async move { handshake::open(&mut near, client.0, side(1, client.1), 2, Lane::Log).await };
    tokio::join!(opening, serve(far, server.0, server.1))
}

/// The client's and the server's end of a connection. Equal `random` gives equal keys.
async fn connected(random: u8) -> (Ciphers, Ciphers) {
    let (client, server) = connect((&Secret(7), random), (&Secret(7), 200)).await;
    let server = server.unwrap();
    assert_eq!((server.peer, server.lane), (1, Lane::Log));
    (client.unwrap(), server.ciphers)
}

fn request(from: &mut Ciphers, id: u64) -> Vec<u8> {
    from.encryptor.encrypt(&frame::encode(Kind::Request, id, b"script"))
}

/// The IDs of the frames that `to` accepts from `wire`, and the error that ends them.
async fn receive(to: &mut Ciphers, mut wire: &[u8]) -> (Vec<u64>, FrameError) {
    let mut ids = Vec::new();
    loop {
        match to.decryptor.read(&mut wire, MAX).await {
            Ok(frame) => ids.push(frame.id),
            Err(error) => return (ids, error),
        }
    }
}

#[tokio::test]
async fn frames_of_any_size_and_batching_arrive_whole() {
    let (mut client, mut server) = connected(1).await;
    let payloads = [0, 1, 65_501, 65_502, 65_503, 3, 200_000, 0].map(|len| vec![len as u8; len]);
    let frames = payloads.each_ref().map(|payload| frame::encode(Kind::Reply, 9, payload));
    let mut wire = server.encryptor.encrypt(&frames.concat());
    wire.extend(frames.iter().flat_map(|frame| server.encryptor.encrypt(frame)));
    let mut wire = &wire[..];
    for payload in payloads.iter().chain(&payloads) {
        assert!(client.decryptor.read(&mut wire, MAX).await.unwrap().payload == *payload);
    }
    assert!(wire.is_empty());
}

#[tokio::test]
async fn a_long_frame_is_refused_at_its_first_record() {
    let (mut client, mut server) = connected(1).await;
    let wire = client.encryptor.encrypt(&frame::encode(Kind::Request, 1, &[0; 200_000]));
    let error = server.decryptor.read(&mut &wire[..70_000], 1000).await.unwrap_err();
    assert!(error.to_string().contains("longer than 1000"), "{error}");
}

#[tokio::test]
async fn an_altered_or_unencrypted_frame_is_refused() {
    let (mut client, mut server) = connected(1).await;
    let good = request(&mut client, 1);
    for bit in 0..good.len() * 8 {
        let mut bad = good.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(receive(&mut server, &bad).await.0, [0; 0], "bit {bit}");
    }
    let plain = frame::encode(Kind::Request, 1, &[0; 100]);
    assert!(
        matches!(receive(&mut server, &plain).await, (ids, FrameError::Forged) if ids.is_empty())
    );
    assert_eq!(receive(&mut server, &good).await.0, [1]);
}

#[tokio::test]
async fn replayed_reordered_and_dropped_frames_are_refused() {
    let cases: [(&[usize], &[u64]); 3] = [(&[0, 1, 1], &[0, 1]), (&[1, 0], &[]), (&[0, 2], &[0])];
    for (order, accepted) in cases {
        let (mut client, mut server) = connected(1).await;
        let records = [0, 1, 2].map(|id| request(&mut client, id));
        let wire: Vec<u8> = order.iter().flat_map(|at| records[*at].clone()).collect();
        let (ids, error) = receive(&mut server, &wire).await;
        assert_eq!(ids, accepted);
        assert!(matches!(error, FrameError::Forged), "{order:?}: {error}");
    }
}

#[tokio::test]
async fn a_frame_of_another_connection_or_direction_is_refused() {
    let (mut client, _) = connected(1).await;
    let (_, mut other_server) = connected(2).await;
    let record = request(&mut client, 1);
    for end in [&mut other_server, &mut client] {
        assert!(matches!(receive(end, &record).await, (ids, FrameError::Forged) if ids.is_empty()));
    }
}

#[tokio::test]
async fn a_wrong_secret_is_refused_by_either_side() {
    let (client, server) = connect((&Secret(8), 1), (&Secret(7), 2)).await;
    assert_eq!(
        client.err().unwrap().to_string(),
        "refused by the peer: the proof was not accepted"
    );
    assert_eq!(server.err().unwrap().to_string(), "wrong proof");
    // This server reflects the client's own proof.
    let (client, _) = connect((&Secret(7), 1), (&Parrot::default(), 2)).await;
    assert_eq!(client.err().unwrap().to_string(), "wrong proof");
}

#[tokio::test]
async fn a_proof_cannot_be_relayed_to_another_key_exchange() {
    let relay = Parrot::default();
    drop(connect((&Secret(7), 1), (&relay, 2)).await);
    let proof = relay.0.lock().await.clone();
    // The proof holds only for the private keys of the exchange that it was made in.
    for (client, server, valid) in [(3, 2, false), (1, 4, false), (1, 2, true)] {
        let relay = Parrot(Mutex::new(proof.clone()));
        let (_, accepted) = connect((&relay, client), (&Secret(7), server)).await;
        assert_eq!(accepted.is_ok(), valid, "{client} {server}");
    }
}

#[tokio::test]
async fn a_hello_that_was_altered_on_the_way_fails_the_key_exchange() {
    let (mut near, mut from_client) = duplex(MAX);
    let (mut to_server, far) = duplex(MAX);
    let relaying = async move {
        let mut hello = frame::read(&mut from_client, MAX).await.unwrap().payload.to_vec();
        // The sender's ID follows the version and the cluster's hash.
        assert_eq!(std::mem::replace(&mut hello[33], 3), 1);
        to_server.write_all(&frame::encode(Kind::Hello, 0, &hello)).await.unwrap();
        drop(tokio::io::copy_bidirectional(&mut from_client, &mut to_server).await);
    };
    let opening =
        async move { handshake::open(&mut near, &Secret(7), side(1, 1), 2, Lane::Log).await };
    let (client, server, ()) = tokio::join!(opening, serve(far, &Secret(7), 2), relaying);
    assert_eq!(client.err().unwrap().to_string(), "the key exchange failed: decrypt error");
    assert!(server.is_err());
}

#[tokio::test]
async fn a_peer_without_encryption_is_told_why_it_is_refused() {
    let (mut near, far) = duplex(MAX);
    let cluster: [u8; 32] = Sha256::digest("test").into();
    let hello = codec::encode(&(2_u32, cluster, 1_u64, 2_u64, Lane::Control, [0_u8; 32]));
    near.write_all(&frame::encode(Kind::Hello, 0, &hello)).await.unwrap();
    let logged = serve(far, &Secret(7), 2).await.err().unwrap().to_string();
    assert!(logged.starts_with("member 1 uses peer protocol 2 and member 2 uses"), "{logged}");
    let answer = frame::read(&mut near, MAX).await.unwrap();
    assert_eq!((answer.kind, answer.payload), (Kind::Refused, logged.into()));
}

#[tokio::test]
async fn only_a_tracing_thread_can_describe_encrypted_frames() {
    let (mut client, _) = connected(1).await;
    let ping = frame::encode(Kind::Ping, 0, &[]);
    assert_eq!(describe(&client.encryptor.encrypt(&ping)), None);
    assert_eq!(describe(&client.encryptor.encrypt(&ping)).as_deref(), Some("ping"));
}
