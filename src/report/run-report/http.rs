//! Serves a page to this machine only, for `faultline play` and `faultline serve`.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::time::Duration;

use httparse::Status::Complete;

/// The largest request body. A scenario has a few kilobytes.
const BODY_MAX: usize = 1 << 20;
const HEAD_MAX: u64 = 64 << 10;
/// A browser sends about twenty.
const HEADERS_MAX: usize = 100;

pub const TEXT: &str = "text/plain; charset=utf-8";
pub const HTML: &str = "text/html; charset=utf-8";
pub const JSON: &str = "application/json";

pub struct HttpRequest {
    method: String,
    path: String,
    pub body: Vec<u8>,
}

/// The status, the content type and the body.
pub type HttpResponse = (&'static str, &'static str, String);

/// Listens on 127.0.0.1, and also returns the URL for a browser. Port 0 means any free one.
pub fn listen(port: u16) -> io::Result<(TcpListener, String)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map_err(|error| {
        io::Error::new(error.kind(), format!("cannot listen on 127.0.0.1:{port}: {error}"))
    })?;
    let address = format!("http://{}/", listener.local_addr()?);
    Ok((listener, address))
}

/// Serves until the process ends.
pub fn serve(listener: &TcpListener, handle: impl Fn(&HttpRequest) -> HttpResponse + Sync) {
    let serve_connection = &|mut connection: TcpStream| -> io::Result<()> {
        connection.set_read_timeout(Some(Duration::from_secs(10)))?;
        let (status, kind, body) = respond(&connection, listener.local_addr()?.port(), &handle)?;
        write!(
            connection,
            "HTTP/1.1 {status}\r\nContent-Type: {kind}\r\nContent-Length: {}\r\n\
             Cache-Control: no-store\r\n\
             X-Frame-Options: DENY\r\nConnection: close\r\n\r\n{body}",
            body.len()
        )
    };

    std::thread::scope(|scope| {
        for connection in listener.incoming().flatten() {
            // A browser that went away is no error, and one that gets no thread tries again.
            let _ = std::thread::Builder::new()
                .spawn_scoped(scope, move || serve_connection(connection));
        }
    });
}

/// Reads one request, and rejects it if it may come from another site. Such a site could use a name
/// of its own that leads to this address (DNS rebinding), or send a form here.
pub fn respond(
    from: impl Read,
    port: u16,
    handle: impl Fn(&HttpRequest) -> HttpResponse,
) -> io::Result<HttpResponse> {
    let refuse = |status: &'static str| Ok((status, TEXT, status.to_owned()));

    let mut reader = BufReader::new(from);
    let head = read_head(&mut reader)?;
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut parsed = httparse::Request::new(&mut headers);
    let status = parsed.parse(&head);
    let (Ok(Complete(_)), Some(method), Some(target)) = (status, parsed.method, parsed.path) else {
        return refuse("400 Bad Request");
    };
    let header = |name: &str| {
        let header = parsed.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
        Some(String::from_utf8_lossy(header.value))
    };

    let mut body = match header("content-length").map_or(Ok(0), |length| length.parse()) {
        Err(_) => return refuse("400 Bad Request"),
        Ok(length) if length > BODY_MAX => return refuse("413 Content Too Large"),
        Ok(length) => vec![0; length],
    };
    reader.read_exact(&mut body)?;

    let hosts = ["127.0.0.1", "localhost"].map(|host| format!("{host}:{port}"));
    if !hosts.iter().any(|host| header("host").as_deref() == Some(host)) {
        return Ok(("403 Forbidden", TEXT, "this page is for this machine only".to_owned()));
    }
    if method == "POST" && header("content-type").as_deref() != Some(JSON) {
        return Ok(("415 Unsupported Media Type", TEXT, "a request must be JSON".to_owned()));
    }

    // A query is meant for the page's scripts.
    let path = target.split_once('?').map_or(target, |(path, _)| path);
    Ok(handle(&HttpRequest { method: method.to_owned(), path: path.to_owned(), body }))
}

/// Reads up to the empty line before the body, or as far as the input and its limit allow.
fn read_head(reader: impl BufRead) -> io::Result<Vec<u8>> {
    let mut limited = reader.take(HEAD_MAX);
    let mut head = Vec::new();
    loop {
        let length = limited.read_until(b'\n', &mut head)?;
        if head[head.len() - length..].trim_ascii().is_empty() {
            return Ok(head);
        }
    }
}

impl HttpRequest {
    /// The method and the path.
    pub fn route(&self) -> (&str, &str) {
        (&self.method, &self.path)
    }
}
