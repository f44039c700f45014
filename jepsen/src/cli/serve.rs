//! `jepsen serve`: serves reports over HTTP to the local machine.

use std::fs;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};

/// How long a browser may take to say what it wants, and to take it.
const PATIENCE: Duration = Duration::from_secs(5);
/// Bytes of a request at most; nobody needs more to name a file.
const REQUEST: u64 = 16 << 10;

/// Serves the files below a directory until it is ended.
pub(super) fn run(dir: &Path, port: u16) -> Result<u8> {
    let root = dir.canonicalize().with_context(|| dir.display().to_string())?;
    if !root.join("results.json").exists() {
        // A store: with a page over what is in it now.
        super::index::run(&root)?;
    }
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))
        .with_context(|| format!("listen at 127.0.0.1:{port}"))?;
    println!("http://{}/", listener.local_addr()?);
    for stream in listener.incoming().flatten() {
        // Who goes away in the middle has what was wanted, or asks again.
        let _ = answer(&root, &stream);
    }
    Ok(0)
}

fn answer(root: &Path, stream: &TcpStream) -> std::io::Result<()> {
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_write_timeout(Some(PATIENCE))?;
    let mut lines = BufReader::new(stream.take(REQUEST)).lines();
    let first = lines.next().transpose()?.unwrap_or_default();
    // The rest of the request is read, or the browser would not read the answer.
    while let Some(line) = lines.next().transpose()? {
        if line.is_empty() {
            break;
        }
    }
    let (status, kind, body) = match wanted(&first).map(|path| find(root, path)) {
        None => ("400 Bad Request", "text/plain", b"only GET is understood\n".to_vec()),
        Some(Ok((kind, body))) => ("200 OK", kind, body),
        Some(Err(_)) => ("404 Not Found", "text/plain", b"there is no such file\n".to_vec()),
    };
    let mut stream = stream;
    let length = body.len();
    write!(
        stream,
        "HTTP/1.1 {status}\r\ncontent-type: {kind}; charset=utf-8\r\n\
         content-length: {length}\r\nconnection: close\r\n\r\n"
    )?;
    stream.write_all(&body)
}

/// The path that the first line of a request names.
fn wanted(line: &str) -> Option<&str> {
    let path = line.strip_prefix("GET /")?.split(' ').next()?;
    path.split(['?', '#']).next()
}

/// A file below `root`, with its type. A directory is its page, or what it holds.
fn find(root: &Path, path: &str) -> std::io::Result<(&'static str, Vec<u8>)> {
    let path = root.join(path).canonicalize()?;
    if !path.starts_with(root) {
        return Err(ErrorKind::NotFound.into());
    }
    if !path.is_dir() {
        return Ok((kind(&path), fs::read(&path)?));
    }
    for page in ["report.html", "index.html"] {
        if path.join(page).is_file() {
            return find(root, &path.join(page).to_string_lossy());
        }
    }
    let mut names: Vec<PathBuf> =
        fs::read_dir(&path)?.flatten().map(|entry| entry.path()).collect();
    names.sort();
    let names =
        names.iter().map(|name| name.strip_prefix(root).unwrap_or(name).display().to_string());
    Ok(("text/plain", names.map(|name| name + "\n").collect::<String>().into_bytes()))
}

fn kind(path: &Path) -> &'static str {
    match path.extension().and_then(|ending| ending.to_str()) {
        Some("html") => "text/html",
        Some("json") => "application/json",
        _ => "text/plain",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_below_are_served_and_no_others() {
        let dir = tempfile::tempdir().expect("a directory");
        let root = dir.path().join("store").canonicalize();
        assert!(root.is_err(), "it is not there yet");
        fs::create_dir_all(dir.path().join("store/run")).expect("a directory");
        let root = dir.path().join("store").canonicalize().expect("a directory");
        fs::write(dir.path().join("secret"), "no").expect("a file");
        fs::write(root.join("run/report.html"), "<p>").expect("a file");
        fs::write(root.join("run/history.jsonl"), "{}").expect("a file");
        let get = |path| find(&root, path).map(|(kind, body)| (kind, String::from_utf8(body)));
        assert_eq!(get("run").expect("its page"), ("text/html", Ok("<p>".into())));
        assert_eq!(get("run/history.jsonl").expect("a file"), ("text/plain", Ok("{}".into())));
        assert!(get("").is_ok_and(|(_, names)| names == Ok("run\n".into())));
        for outside in ["../secret", "/etc/passwd", "nothing"] {
            assert!(get(outside).is_err(), "{outside}");
        }
        assert_eq!(wanted("GET /run/report.html?x HTTP/1.1"), Some("run/report.html"));
        assert_eq!(wanted("POST /run HTTP/1.1"), None);
    }
}
