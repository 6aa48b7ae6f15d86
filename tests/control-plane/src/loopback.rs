//! Free ports on loopback, and requests to them.

use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::error::Error;

const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// Ports that no process gets by chance. Linux takes the source ports of connections from above.
const PORTS: Range<u16> = 10_000..32_768;

/// Whether the network namespace of this process has no other device than loopback.
pub fn is_isolated() -> bool {
    let devices = std::fs::read_to_string("/proc/self/net/dev").unwrap_or_default();
    devices.lines().filter_map(|line| Some(line.split_once(':')?.0.trim())).eq(["lo"])
}

/// `N` free ports, different from all earlier ones of this process. Another process may take one of them first. The
/// caller then starts again with other ports.
pub(crate) fn free_ports<const N: usize>() -> Result<[u16; N], Error> {
    static NEXT: OnceLock<AtomicU16> = OnceLock::new();
    // Tests of several clones may start together. So the next process begins as many ports later as a whole run needs.
    let next = NEXT.get_or_init(|| AtomicU16::new((std::process::id().wrapping_mul(251) % u32::from(u16::MAX)) as u16));
    let mut ports = [0; N];
    for port in &mut ports {
        let mut candidates = PORTS.map(|_| PORTS.start + next.fetch_add(1, Ordering::Relaxed) % PORTS.len() as u16);
        let free = candidates.find(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok());
        *port = free.ok_or(Error("no port is free".into()))?;
    }
    Ok(ports)
}

/// Starts up to four times, as long as another process takes a port first.
pub(crate) async fn on_free_ports<T>(start: impl AsyncFn() -> Result<T, Error>) -> Result<T, Error> {
    for _ in 0..3 {
        match start().await {
            Err(error) if error.is_port_taken() => {}
            other => return other,
        }
    }
    start().await
}

/// True if `GET path` at this port returns 200.
pub(crate) async fn answers_ok(port: u16, path: &str) -> bool {
    matches!(get(port, path).await, Ok((200, _)))
}

/// The status and body of `GET path` at this port.
pub(crate) async fn get(port: u16, path: &str) -> std::io::Result<(u16, String)> {
    let ask = async {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
        let request = format!("GET {path} HTTP/1.0\r\nHost: localhost\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await?;
        std::io::Result::Ok(String::from_utf8_lossy(&answer).into_owned())
    };
    let answer = tokio::time::timeout(ANSWER_LIMIT, ask).await??;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or_default();
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    let status = status.ok_or_else(|| std::io::Error::other("the answer is not HTTP"))?;
    Ok((status, body.to_owned()))
}
