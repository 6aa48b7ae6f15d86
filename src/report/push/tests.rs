use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

use super::*;

fn group(address: &str, labels: &[&str]) -> Result<String, String> {
    let labels: Vec<Grouping> = labels.iter().map(|label| label.parse().unwrap()).collect();
    Gateway::new(address, &labels).map(|gateway| gateway.group.to_string())
}

#[test]
fn the_group_lies_under_the_address_that_was_given() {
    assert_eq!(group("http://gw:9091", &[]).unwrap(), "http://gw:9091/metrics/job/noderotation");
    assert_eq!(
        group("https://gw/push/", &["where=a b%=é", "zone=eu/1", "none=", "dot=..", "_x1=v1.2-3_4~5"]).unwrap(),
        "https://gw/push/metrics/job/noderotation/where/a%20b%25%3D%C3%A9/zone@base64/ZXUvMQ/none@base64/=/dot@base64/Li4/_x1/v1.2-3_4~5"
    );
}

#[test]
fn what_is_no_address_is_refused_with_the_reason() {
    for (address, why) in [
        ("gw:9091", "http://"),
        ("", "relative URL"),
        ("ftp://gw", "http://"),
        ("http://gw?x=1", "must not contain a query"),
        ("http://", "empty host"),
    ] {
        let error = group(address, &[]).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
    assert!(!group("ftp://user:secret@gw", &[]).unwrap_err().contains("secret"));
}

#[test]
fn a_metrics_file_that_cannot_be_written_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("missing").join("noderotation.prom");
    let error = write(&path, "up 1\n").unwrap_err();
    assert_eq!(error.to_string(), format!("writing metrics to {}", path.display()));
    // A directory in its place can't be replaced, and nothing is left of the attempt.
    std::fs::create_dir(directory.path().join("taken")).unwrap();
    write(&directory.path().join("taken"), "up 1\n").unwrap_err();
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1);
}

#[test]
fn a_metrics_file_is_replaced_whole_and_follows_no_link() {
    let directory = tempfile::tempdir().unwrap();
    let [other, path, beside] = ["other", "a.prom", &format!(".a.prom.{}.tmp", std::process::id())].map(|name| directory.path().join(name));
    std::fs::write(&other, "untouched").unwrap();
    for link in [&path, &beside] {
        std::os::unix::fs::symlink(&other, link).unwrap();
    }
    write(&path, "up 1\n").unwrap();
    assert_eq!([other, path].map(|file| std::fs::read_to_string(file).unwrap()), ["untouched", "up 1\n"]);
    assert_eq!(std::fs::read_dir(&directory).unwrap().count(), 2, "nothing is left beside it");
}

#[tokio::test]
async fn the_body_of_an_answer_is_not_read() {
    const MEBIBYTES: usize = 256;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let gateway = Gateway::new(&format!("http://{}", listener.local_addr().unwrap()), &[]).unwrap();
    let answer = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.read_u8().await.unwrap();
        stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap();
        let (piece, mut sent) = (vec![b'x'; 1 << 20], 0);
        while sent < MEBIBYTES && stream.write_all(&piece).await.is_ok() {
            sent += 1;
        }
        sent
    };
    let (pushed, sent) = tokio::join!(gateway.push(Extent::Complete, "up 1\n".into()), answer);
    assert!(matches!(&pushed, Err(Error::Refused { status: StatusCode::BAD_REQUEST, .. })), "{pushed:?}");
    assert!(sent < MEBIBYTES);
}
