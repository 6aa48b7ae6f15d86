//! Counts bytes on the network, with TLS and without gzip. A proxy on loopback passes them on.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream, tcp},
};

/// Counted bytes and connections.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    /// The sum of both directions.
    pub bytes: u64,
    pub connections: u64,
}

/// The proxy.
pub struct Wire {
    counts: Arc<Mutex<Traffic>>,
    /// A kubeconfig whose server is the proxy.
    pub kubeconfig: PathBuf,
}

impl Wire {
    /// Starts a proxy for the server of this kubeconfig.
    pub async fn before(kubeconfig: &Path) -> Self {
        let text = std::fs::read_to_string(kubeconfig).unwrap();
        let mut config: serde_json::Value = serde_json::from_str(&text).unwrap();
        // Generated NodeClaims are so alike that gzip shrinks their list much more than anything else that a pass reads.
        config["clusters"][0]["cluster"]["disable-compression"] = true.into();
        let server = &mut config["clusters"][0]["cluster"]["server"];
        let target = server.as_str().unwrap().trim_start_matches("https://").to_owned();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        *server = format!("https://{}", listener.local_addr().unwrap()).into();
        let counted = kubeconfig.with_extension("counted");
        std::fs::write(&counted, config.to_string()).unwrap();
        let counts = Arc::<Mutex<Traffic>>::default();
        let all = Arc::clone(&counts);
        tokio::spawn(async move {
            while let Ok((inner, _)) = listener.accept().await {
                let outer = TcpStream::connect(&target).await.unwrap();
                all.lock().unwrap().connections += 1;
                let ((inner_read, inner_write), (outer_read, outer_write)) = (inner.into_split(), outer.into_split());
                tokio::spawn(pass_on(inner_read, outer_write, Arc::clone(&all)));
                tokio::spawn(pass_on(outer_read, inner_write, Arc::clone(&all)));
            }
        });
        Self { counts, kubeconfig: counted }
    }

    /// The counts since the last call.
    pub fn take(&self) -> Traffic {
        std::mem::take(&mut self.counts.lock().unwrap())
    }
}

async fn pass_on(mut from: tcp::OwnedReadHalf, mut to: tcp::OwnedWriteHalf, counts: Arc<Mutex<Traffic>>) {
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(length @ 1..) = from.read(&mut buffer).await {
        counts.lock().unwrap().bytes += length as u64;
        if to.write_all(&buffer[..length]).await.is_err() {
            return;
        }
    }
}
