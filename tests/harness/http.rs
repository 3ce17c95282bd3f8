//! A minimal HTTP client for the daemons' ports on loopback.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use crate::Cluster;

/// Timeout of each read.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The status and headers of a response.
#[derive(Clone, Debug)]
pub struct Head {
    /// The status code.
    pub status: u16,
    /// The headers, with names in lower case.
    pub headers: Vec<(String, String)>,
}

impl Head {
    /// The value of a header, whose name must be in lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }
}

/// A complete response.
#[derive(Clone, Debug)]
pub struct Response {
    /// The status and headers.
    pub head: Head,
    /// The body.
    pub body: String,
}

impl Response {
    /// Returns the body; panics unless the status is 200.
    #[track_caller]
    pub fn ok(self) -> String {
        assert_eq!(self.head.status, 200, "{}", self.body);
        self.body
    }
}

/// Sends a GET request, and returns the head and a reader of the body. HTTP/1.0 keeps the body
/// free of chunk headers.
pub fn open(
    port: u16,
    path: &str,
    headers: &[(&str, &str)],
) -> io::Result<(Head, BufReader<TcpStream>)> {
    open_at((Ipv4Addr::LOCALHOST, port).into(), path, headers)
}

/// Like [`open`], for any loopback address.
pub fn open_at(
    address: SocketAddr,
    path: &str,
    headers: &[(&str, &str)],
) -> io::Result<(Head, BufReader<TcpStream>)> {
    send("GET", address, path, headers)
}

/// Like [`open_at`], with any method.
pub fn send(
    method: &str,
    address: SocketAddr,
    path: &str,
    headers: &[(&str, &str)],
) -> io::Result<(Head, BufReader<TcpStream>)> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let mut request =
        format!("{method} {path} HTTP/1.0\r\nHost: localhost\r\nConnection: close\r\n");
    request.extend(headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")));
    stream.write_all((request + "\r\n").as_bytes())?;
    let mut reader = BufReader::new(stream);
    let mut lines = reader.by_ref().lines();
    let first = lines.next().transpose()?.unwrap_or_default();
    let status = first.split(' ').nth(1).and_then(|code| code.parse().ok());
    let status = status.ok_or_else(|| io::Error::other(format!("not a status line: {first:?}")))?;
    let mut headers = Vec::new();
    for line in lines {
        let line = line?;
        let Some((name, value)) = line.split_once(':') else { break };
        headers.push((name.to_ascii_lowercase(), value.trim().to_owned()));
    }
    Ok((Head { status, headers }, reader))
}

/// Sends a GET request and reads the whole response.
pub fn get(port: u16, path: &str, headers: &[(&str, &str)]) -> io::Result<Response> {
    get_at((Ipv4Addr::LOCALHOST, port).into(), path, headers)
}

/// Like [`get`], for any loopback address.
pub fn get_at(address: SocketAddr, path: &str, headers: &[(&str, &str)]) -> io::Result<Response> {
    let (head, reader) = open_at(address, path, headers)?;
    let length = head.header("content-length").and_then(|length| length.parse().ok());
    let mut body = Vec::new();
    reader.take(length.unwrap_or(u64::MAX)).read_to_end(&mut body)?;
    Ok(Response { head, body: String::from_utf8_lossy(&body).into_owned() })
}

/// The address and `SlurmctldPort` of the controller `name`, such as `c2`.
pub fn controller(cluster: &Cluster, name: &str) -> SocketAddr {
    let index = cluster.controller_names().iter().position(|known| known == name);
    let conf = std::fs::read_to_string(cluster.slurm_conf()).expect("read slurm.conf");
    let port = conf.lines().find_map(|line| line.strip_prefix("SlurmctldPort=")?.parse().ok());
    let address = cluster.controller_addresses()[index.expect("the name of a controller")];
    SocketAddr::new(address, port.expect("slurm.conf has one SlurmctldPort"))
}
