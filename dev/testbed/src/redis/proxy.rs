//! A proxy that gives some commands another answer than Redis does.

use std::io::{BufRead, BufReader, ErrorKind, Result, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use super::LOOPBACK;

/// Texts that commands contain, each with the answer that these get.
type Rules = Arc<Mutex<Vec<(String, String)>>>;

/// A proxy on loopback, which runs until the process ends.
#[derive(Debug)]
pub struct RedisProxy {
    port: u16,
    rules: Rules,
}

impl RedisProxy {
    /// Starts a proxy for the Redis at `HOST:PORT`.
    pub fn start(address: &str) -> Result<Self> {
        let listener = TcpListener::bind((LOOPBACK, 0))?;
        let proxy = Self { port: listener.local_addr()?.port(), rules: Rules::default() };
        let (address, rules) = (address.to_owned(), proxy.rules.clone());
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (address, rules) = (address.clone(), rules.clone());
                std::thread::spawn(move || serve(&client, &TcpStream::connect(address)?, &rules));
            }
        });
        Ok(proxy)
    }

    /// The port of the proxy.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// `redis://HOST:PORT`.
    pub fn url(&self) -> String {
        format!("redis://{LOOPBACK}:{}", self.port)
    }

    /// Sets the rules: a command that contains the first text of a pair does not reach Redis, and is answered with the second. That
    /// is in Redis's protocol, with `\n` for its line ends, and may have any number of values.
    pub fn answer(&self, rules: &[(&str, &str)]) {
        let rules = rules.iter().map(|(text, answer)| ((*text).to_owned(), answer.replace('\n', "\r\n")));
        *self.rules.lock().expect("no panic while locked") = rules.collect();
    }
}

fn serve(mut client: &TcpStream, mut server: &TcpStream, rules: &Rules) -> Result<()> {
    client.set_nodelay(true)?;
    let (mut commands, mut answers) = (BufReader::new(client), BufReader::new(server));
    loop {
        let command = read_value(&mut commands)?;
        let (text, rules) =
            (String::from_utf8_lossy(&command), rules.lock().expect("no panic while locked").clone());
        if let Some((_, answer)) = rules.iter().find(|(part, _)| text.contains(part)) {
            client.write_all(answer.as_bytes())?;
        } else {
            server.write_all(&command)?;
            client.write_all(&read_value(&mut answers)?)?;
        }
    }
}

/// Returns the bytes of the next command or answer.
fn read_value(from: &mut impl BufRead) -> Result<Vec<u8>> {
    let mut line = String::new();
    from.read_line(&mut line)?;
    let (kind, rest) = line.split_at_checked(1).ok_or(ErrorKind::UnexpectedEof)?;
    let mut value = line.as_bytes().to_vec();
    match (kind, rest.trim().parse::<usize>()) {
        ("$", Ok(length)) => {
            value.resize(line.len() + length + "\r\n".len(), 0);
            from.read_exact(&mut value[line.len()..])?;
        }
        ("*", Ok(count)) => {
            for _ in 0..count {
                value.extend(read_value(from)?);
            }
        }
        _ => {}
    }
    Ok(value)
}
