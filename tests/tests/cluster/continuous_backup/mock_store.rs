//! An S3 server in memory, with the refusals that vendors document or that their users report.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::http::request::Parts;
use hyper::{Request, Response, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use proto::{Timestamp, clock::wall_now};
use tests::object_store::ADDRESS;
use tokio::net::TcpListener;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Vendor {
    /// With Object Lock: an upload needs a signed checksum header.
    Amazon,
    /// Refuses a bulk delete.
    Alibaba,
    /// Also refuses Amazon's checksum headers, and the deletion of a missing object.
    Google,
}

/// The status and code with which a request is refused, if it is.
pub(crate) type Rule = Box<dyn Fn(&Parts) -> Option<(u16, &'static str)> + Send>;

/// The facts about an object's last upload.
pub(crate) struct Upload {
    time: Timestamp,
    pub(crate) request: Parts,
}

pub(crate) struct Bucket {
    vendor: Vendor,
    pub(crate) objects: BTreeMap<String, Bytes>,
    /// The error code of every request.
    pub(crate) failure: Option<&'static str>,
    pub(crate) rule: Option<Rule>,
    pub(crate) uploads: BTreeMap<String, Upload>,
    pub(crate) head_writes: u64,
}

pub(crate) async fn serve(vendor: Vendor) -> Arc<Mutex<Bucket>> {
    let bucket = Bucket {
        vendor,
        objects: BTreeMap::new(),
        failure: None,
        rule: None,
        uploads: BTreeMap::new(),
        head_writes: 0,
    };
    let bucket = Arc::new(Mutex::new(bucket));
    let port = TcpListener::bind(ADDRESS).await.unwrap();
    let shared = Arc::clone(&bucket);
    let service = service_fn(move |request: Request<Incoming>| {
        let bucket = Arc::clone(&shared);
        async move {
            let (head, body) = request.into_parts();
            let body = body.collect().await?.to_bytes();
            let mut response = Response::builder().header("ETag", "0");
            let body = match (bucket.lock().unwrap().handle(&head, body), range(&head)) {
                (Ok(body), None) => body,
                (Ok(body), Some((first, last))) => {
                    let range = format!("bytes {first}-{last}/{}", body.len());
                    response = response.status(206).header("Content-Range", range);
                    body.slice(first..=last)
                }
                (Err((status, code, text)), _) => {
                    response = response.status(status);
                    format!("<Error><Code>{code}</Code><Message>{text}</Message></Error>").into()
                }
            };
            hyper::Result::Ok(response.body(Full::new(body)).unwrap())
        }
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = port.accept().await {
            tokio::spawn(
                http1::Builder::new().serve_connection(TokioIo::new(stream), service.clone()),
            );
        }
    });
    bucket
}

fn range(request: &Parts) -> Option<(usize, usize)> {
    let range = request.headers.get("range")?.to_str().ok()?.strip_prefix("bytes=")?;
    let (first, last) = range.split_once('-')?;
    first.parse().ok().zip(last.parse().ok())
}

/// The id of the key that signed a request.
pub(crate) fn key_id(request: &Parts) -> &str {
    let credential = request.headers["authorization"].to_str().unwrap().split_once("Credential=");
    credential.unwrap().1.split('/').next().unwrap()
}

impl Bucket {
    fn handle(&mut self, request: &Parts, body: Bytes) -> Result<Bytes, (u16, &str, &str)> {
        const MISSING: (u16, &str, &str) = (404, "NoSuchKey", "");
        self.failure.map_or(Ok(()), |code| Err((400, code, "")))?;
        if let Some((status, code)) = self.rule.as_ref().and_then(|rule| rule(request)) {
            return Err((status, code, ""));
        }
        let key = request.uri.path().trim_start_matches("/backups").trim_start_matches('/');
        let has_checksum =
            request.headers["authorization"].to_str().unwrap().contains("x-amz-checksum-");
        match (request.method.as_str(), self.vendor) {
            ("PUT", Vendor::Amazon) if !has_checksum => Err((
                400,
                "InvalidRequest",
                "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests \
                 with Object Lock parameters",
            )),
            ("PUT", Vendor::Google) if has_checksum => Err((400, "ExcessHeaderValues", "")),
            ("PUT", _) => {
                self.head_writes += u64::from(key.ends_with("HEAD"));
                self.objects.insert(key.to_owned(), body);
                let upload = Upload { time: wall_now(), request: request.clone() };
                self.uploads.insert(key.to_owned(), upload);
                Ok(Bytes::new())
            }
            ("DELETE", vendor) => match self.objects.remove(key) {
                None if vendor == Vendor::Google => Err(MISSING),
                _ => Ok(Bytes::new()),
            },
            ("POST", Vendor::Alibaba) => Err((405, "MethodNotAllowed", "")),
            ("POST", _) => Err((400, "NotImplemented", "")),
            _ if key.is_empty() => Ok(self.list(&request.uri.query().unwrap().replace("%2F", "/"))),
            _ => self.objects.get(key).cloned().ok_or(MISSING),
        }
    }

    fn list(&self, query: &str) -> Bytes {
        let prefix = query.split('&').find_map(|it| it.strip_prefix("prefix=")).unwrap_or("");
        let rows = self.objects.iter().filter_map(|(key, body)| {
            Some(
                match key
                    .strip_prefix(prefix)?
                    .split_once('/')
                    .filter(|_| query.contains("delimiter"))
                {
                    Some((dir, _)) => {
                        format!("<CommonPrefixes><Prefix>{prefix}{dir}/</Prefix></CommonPrefixes>")
                    }
                    None => format!(
                        "<Contents><Key>{key}</Key><Size>{}</Size>\
                     <LastModified>{}</LastModified></Contents>",
                        body.len(),
                        raftmq_backup::format_time(self.uploads[key].time),
                    ),
                },
            )
        });
        let rows = String::from_iter(BTreeSet::from_iter(rows));
        format!("<ListBucketResult>{rows}</ListBucketResult>").into()
    }
}
