//! `jepsen serve`: serves reports over HTTP to the local machine.

use std::convert::Infallible;
use std::fs;
use std::future::ready;
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use http_body_util::Full;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode, header};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;

const HEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// Serves the files below a directory until the process is stopped.
pub(super) fn run(dir: &Path, port: u16) -> Result<u8> {
    let root = dir.canonicalize().with_context(|| dir.display().to_string())?;
    if !root.join("results.json").exists() {
        // A store of runs gets an index of its current contents.
        super::index::run(&root)?;
    }
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(serve(root, port))
}

async fn serve(root: PathBuf, port: u16) -> Result<u8> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))
        .await
        .with_context(|| format!("listen at 127.0.0.1:{port}"))?;
    println!("http://{}/", listener.local_addr()?);
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
    loop {
        let Ok((stream, _)) = listener.accept().await else { continue };
        let root = root.clone();
        let service =
            service_fn(move |request| ready(Ok::<_, Infallible>(respond(&root, &request))));
        tokio::spawn(builder.serve_connection(TokioIo::new(stream), service));
    }
}

fn respond<B>(root: &Path, request: &Request<B>) -> Response<Full<Bytes>> {
    let path = request.uri().path().strip_prefix('/').filter(|_| request.method() == Method::GET);
    let (status, kind, body) = match path.map(|path| find(root, path)) {
        None => (StatusCode::BAD_REQUEST, "text/plain", "only GET is supported\n".into()),
        Some(Ok((kind, body))) => (StatusCode::OK, kind, body),
        Some(Err(_)) => (StatusCode::NOT_FOUND, "text/plain", "file not found\n".into()),
    };
    let response = Response::builder().status(status);
    let response = response.header(header::CONTENT_TYPE, format!("{kind}; charset=utf-8"));
    response.body(Full::from(body)).expect("the header is valid")
}

/// A file below `root`, with its content type. A directory yields its report, index or listing.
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
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("html") => "text/html",
        Some("json") => "application/json",
        _ => "text/plain",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_below_the_root_are_served() {
        let dir = tempfile::tempdir().expect("a directory");
        let root = dir.path().join("store").canonicalize();
        assert!(root.is_err(), "it does not exist yet");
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
        let status = |request: hyper::http::request::Builder| {
            respond(&root, &request.body(()).expect("a request")).status()
        };
        assert_eq!(status(Request::get("/run/report.html?x")), StatusCode::OK);
        assert_eq!(status(Request::get("/../secret")), StatusCode::NOT_FOUND);
        assert_eq!(status(Request::post("/run")), StatusCode::BAD_REQUEST);
    }
}
