//! Serves a page to this machine only, for `faultline play` and `faultline serve`.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::time::Duration;

/// The largest request body. A scenario has a few kilobytes.
const BODY_MAX: usize = 1 << 20;
const HEAD_MAX: u64 = 64 << 10;

pub const TEXT: &str = "text/plain; charset=utf-8";
pub const HTML: &str = "text/html; charset=utf-8";
pub const JSON: &str = "application/json";

pub struct HttpRequest {
    line: String,
    /// The header names are in lower case.
    headers: Vec<(String, String)>,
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
    let request = match HttpRequest::read(from)? {
        Ok(request) => request,
        Err(status) => return Ok((status, TEXT, status.to_owned())),
    };

    let hosts = ["127.0.0.1", "localhost"].map(|host| format!("{host}:{port}"));
    if !hosts.iter().any(|host| request.header("host") == Some(host)) {
        return Ok(("403 Forbidden", TEXT, "this page is for this machine only".to_owned()));
    }
    let (method, _) = request.route();
    if method == "POST" && request.header("content-type") != Some(JSON) {
        return Ok(("415 Unsupported Media Type", TEXT, "a request must be JSON".to_owned()));
    }

    Ok(handle(&request))
}

impl HttpRequest {
    /// The method and the path.
    pub fn route(&self) -> (&str, &str) {
        let mut words = self.line.split(' ');
        let method = words.next().unwrap_or_default();
        let target = words.next().unwrap_or_default();
        // A query is meant for the page's scripts.
        (method, target.split_once('?').map_or(target, |(path, _)| path))
    }

    /// Reads one request; the inner error is the status of the response.
    fn read(from: impl Read) -> io::Result<Result<HttpRequest, &'static str>> {
        let mut reader = BufReader::new(from);
        let mut head = Vec::new();
        let mut limited = reader.by_ref().take(HEAD_MAX);
        loop {
            let mut line = String::new();
            if limited.read_line(&mut line)? == 0 {
                return Ok(Err("400 Bad Request"));
            }
            match line.trim_end() {
                "" => break,
                line => head.push(line.to_owned()),
            }
        }

        let headers = head.iter().skip(1).filter_map(|line| line.split_once(':'));
        let headers =
            headers.map(|(name, value)| (name.to_lowercase(), value.trim().to_owned())).collect();
        let mut request = HttpRequest {
            line: head.first().cloned().unwrap_or_default(),
            headers,
            body: Vec::new(),
        };

        let length = request.header("content-length").map_or(Ok(0), str::parse::<usize>);
        match length {
            Err(_) => return Ok(Err("400 Bad Request")),
            Ok(length) if length > BODY_MAX => return Ok(Err("413 Content Too Large")),
            Ok(length) => request.body.resize(length, 0),
        }
        reader.read_exact(&mut request.body)?;
        Ok(Ok(request))
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str())
    }
}
