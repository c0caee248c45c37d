//! A Redis for tests in other languages: `quark-test-redis [ARGUMENTS OF REDIS-SERVER]`.
//!
//! Prints the URL and the path of the server's program. Then carries out and repeats each line `kill` or `start` of its
//! standard input, and ends the server when that is closed.

use quark_testbed::Redis;

fn main() -> std::io::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let mut redis = Redis::start(&arguments.iter().map(String::as_str).collect::<Vec<_>>())?;
    println!("{} {}", redis.url(), Redis::program().display());
    for line in std::io::stdin().lines() {
        let line = line?;
        match line.as_str() {
            "kill" => redis.kill(),
            "start" => redis.start_again()?,
            _ => return Err(std::io::Error::other(format!("{line:?} is neither kill nor start"))),
        }
        println!("{line}");
    }
    Ok(())
}
