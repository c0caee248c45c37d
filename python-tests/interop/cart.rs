//! The cart that README.md in this folder describes, in Rust.

mod lone;
mod probe;

use std::collections::BTreeMap;
use std::io::Read as _;
use std::time::Duration;

use quark_actors::{Blob, Error, ErrorKind, Result, Silo, Turn, WithActors as _, actor};

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Basket {
    items: BTreeMap<String, i64>,
}

struct Cart;

#[actor(state = Basket)]
impl Cart {
    async fn add(&self, basket: &mut Turn<Basket>, item: String, quantity: i64) -> Result<i64> {
        let before = basket.items.get(&item).copied().unwrap_or(0);
        tokio::time::sleep(Duration::from_millis(1)).await;
        basket.items.insert(item, before + quantity);
        Ok(before + quantity)
    }

    async fn take(&self, basket: &mut Turn<Basket>, item: String) -> Result<i64> {
        take(basket, &item)
    }

    async fn give(&self, basket: &mut Turn<Basket>, to: String, item: String) -> Result<i64> {
        take(basket, &item)?;
        Cart::at(basket.silo(), to).add(item, 1).await
    }

    async fn r#where(&self, basket: &mut Turn<Basket>) -> Result<String> {
        Ok(basket.silo().id().to_string())
    }
}

fn take(basket: &mut Basket, item: &str) -> Result<i64> {
    match basket.items.get_mut(item) {
        Some(left) if *left > 0 => {
            *left -= 1;
            Ok(*left)
        }
        _ => Err(Error::new(ErrorKind::HandlerFailed, format!("no {item} left"))),
    }
}

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Sample {
    floats: Vec<f64>,
    numbers: BTreeMap<i64, u64>,
    texts: BTreeMap<String, Option<String>>,
    parts: Vec<Sample>,
    data: Blob,
}

struct Locker;

#[actor(state = Sample)]
impl Locker {
    async fn swap(&self, held: &mut Turn<Sample>, sample: Sample) -> Sample {
        std::mem::replace(&mut **held, sample)
    }

    async fn touch(&self, held: &mut Turn<Sample>) {
        held.floats.push(0.1);
        held.data.push(0xff);
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if arguments == ["lone"] {
        lone::main();
    }
    if let [mode, membership, storage] = &arguments[..]
        && mode == "probe"
    {
        return probe::serve(membership, storage).await;
    }
    let [id, membership, cluster, storage] = &arguments[..] else { std::process::exit(2) };
    let builder = Silo::builder(id).membership(membership.parse()?).cluster(cluster).storage(storage);
    let silo = builder.actor(|_id| Cart).actor(|_id| Locker).start().await?;
    println!("ready");
    tokio::task::spawn_blocking(|| std::io::stdin().read_to_end(&mut Vec::new())).await.ok();
    silo.stop(Duration::from_secs(10)).await?;
    Ok(())
}
