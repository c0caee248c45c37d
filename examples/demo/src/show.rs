//! The steps of the demo.

use std::time::{Duration, Instant};

use quark_actors::{Client, MembershipUrl};

use crate::Result;
use crate::cluster::{Cluster, SiloProcess};
use crate::orders::{self, Ending, Shopper};
use crate::screen::Screen;
use crate::silo::Books;
use crate::teller::{self, ACCOUNTS, Receipts, Teller};

/// The time limit for each step.
const LIMIT: Duration = Duration::from_secs(60);

pub(crate) async fn run(c_silo: &str, python: &str, python_silo: &str, url: Option<&str>) -> Result<()> {
    let this = std::env::current_exe()?;
    let programs: [(_, _, &[&str]); 3] = [
        ("silo-rust", "Rust", &[this.to_str().ok_or("a path that is no UTF-8")?, "silo"]),
        ("silo-c", "C", &[c_silo]),
        ("silo-python", "Python", &[python, python_silo]),
    ];
    tokio::task::LocalSet::new().run_until(course(&programs, url)).await
}

/// Each program has the id of its silo, its language and its command.
async fn course(programs: &[(&str, &str, &[&str])], url: Option<&str>) -> Result<()> {
    let (began, screen) = (Instant::now(), Screen::new());
    let meeting = match url {
        Some(url) => format!("on {}", url.parse::<MembershipUrl>()?),
        None => "by gossip on loopback".to_owned(),
    };
    screen.heading(&format!("1  A bank on SQLite: silos in three languages, meeting {meeting}"));
    let mut cluster = Cluster::new(url)?;
    let mut silos = Vec::new();
    for (id, _, program) in programs {
        silos.push(cluster.start(id, program).await?);
    }
    let client = Client::builder().cluster(&cluster.name).membership(cluster.url().parse()?).start().await?;
    until("the client sees all silos", || client.silos().len() == silos.len()).await?;
    for ((id, language, _), silo) in programs.iter().zip(&silos) {
        screen.line(&format!(
            "{id:<12} {language:<7} pid {:<8} {} accounts",
            silo.pid(),
            accounts_of(&client, id).len()
        ));
    }

    screen.heading(&format!(
        "2  A client moves money between {ACCOUNTS} accounts, with a key for each transfer"
    ));
    screen.line("It also places orders: jobs that pay a deposit, wait, and give it back if they are refused or cancelled");
    let (teller, shopper) = (Teller::open(client.caller()), Shopper::open(client.caller()));
    let all: Vec<_> = (0..ACCOUNTS).collect();
    watch(&screen, &teller, &all, "accounts have paid").await?;

    for (step, ((id, language, program), silo)) in (3..).zip(programs.iter().zip(&mut silos)) {
        screen.heading(&format!("{step}  The {language} silo is killed with SIGKILL; the transfers go on"));
        let accounts = accounts_of(&client, id);
        silo.kill()?;
        watch(&screen, &teller, &accounts, "of its accounts pay from other silos").await?;
        until("the client sees the loss", || client.view().silo(id).is_none()).await?;
        cluster.follow(&client);
        *silo = cluster.start(id, program).await?;
        until("the client sees it again", || accounts_of(&client, id) == accounts).await?;
        watch(&screen, &teller, &accounts, &format!("pay from {id} again, now pid {}", silo.pid())).await?;
    }

    let receipts = teller.close().await;
    let orders = shopper.close().await?;
    let (books, half_done) = (final_books(&client).await?, half_done(&client, &orders).await?);
    client.stop(Duration::from_secs(2)).await?;
    silos.iter_mut().for_each(SiloProcess::dismiss);
    screen.heading(&format!(
        "The books, after {:.1} s and {} kills",
        began.elapsed().as_secs_f64(),
        silos.len()
    ));
    judge(&screen, &receipts, &books)?;
    let [kept, refused, cancelled] = [Ending::Kept, Ending::Refused, Ending::Cancelled]
        .map(|ending| orders.iter().filter(|order| order.1 == ending).count());
    screen.line(&format!("orders     {kept} kept, {refused} refused, {cancelled} cancelled"));
    if let Some(order) = half_done {
        return Err(format!("{order} is half done").into());
    }
    screen.good("each order has paid its deposit once, or has given it back: none is half done");
    Ok(())
}

/// Returns an order that is still half done when the time for its undo is over.
async fn half_done(client: &Client, orders: &[(usize, Ending)]) -> Result<Option<String>> {
    let began = Instant::now();
    loop {
        match orders::half_done(client.caller(), orders).await? {
            Some(_) if began.elapsed() < LIMIT => tokio::time::sleep(Duration::from_millis(50)).await,
            found => return Ok(found),
        }
    }
}

fn accounts_of(client: &Client, silo: &str) -> Vec<usize> {
    let owner = |account: usize| client.owner("Account", &teller::name(account)).ok().flatten();
    (0..ACCOUNTS).filter(|account| owner(*account).is_some_and(|owner| owner.as_str() == silo)).collect()
}

/// Waits until each of the accounts has made a new transfer.
async fn watch(screen: &Screen, teller: &Teller, accounts: &[usize], what: &str) -> Result<()> {
    let since = Instant::now();
    until(what, || {
        let done = teller.ended_since(since, accounts);
        screen.progress(&format!("{what} ({} ms)", since.elapsed().as_millis()), done, accounts.len());
        done == accounts.len()
    })
    .await
}

/// Reads the books when no deposit is on its way, or when the time for them is over.
async fn final_books(client: &Client) -> Result<Vec<Books>> {
    let began = Instant::now();
    loop {
        let books = teller::audit(client.caller()).await?;
        let (sent, received) = counts(&books);
        if received >= sent || began.elapsed() > LIMIT {
            return Ok(books);
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Returns the numbers of debits and of deposits.
fn counts(books: &[Books]) -> (usize, usize) {
    (books.iter().map(|books| books.sent).sum(), books.iter().map(|books| books.received).sum())
}

fn judge(screen: &Screen, receipts: &Receipts, books: &[Books]) -> Result<()> {
    let (before, after) =
        (Books::default().balance * ACCOUNTS as i64, books.iter().map(|books| books.balance).sum::<i64>());
    let ((confirmed, _), (sent, received)) = (counts(&receipts.books), counts(books));
    let Receipts { refused, failed, .. } = receipts;
    screen.line(&format!("the sum    {before} before, {after} after"));
    screen.line(&format!(
        "calls      {confirmed} confirmed, {refused} refused for lack of funds, {} failed",
        failed.len()
    ));
    screen.line(&format!("accounts   {sent} debits, {received} deposits"));
    if let Some(first) = failed.first() {
        return Err(format!("{} calls failed, the first with {first}", failed.len()).into());
    }
    if before != after {
        return Err(format!("the sum was {before}, and is {after}").into());
    }
    if let Some(wrong) = (0..ACCOUNTS).find(|account| books[*account] != receipts.books[*account]) {
        let (name, found, due) = (teller::name(wrong), &books[wrong], &receipts.books[wrong]);
        return Err(format!("{name} has {found:?}, but the confirmed transfers make {due:?}").into());
    }
    screen.good("the sum is the same, each transfer took effect once, and no call failed");
    Ok(())
}

async fn until(what: &str, mut holds: impl FnMut() -> bool) -> Result<()> {
    let began = Instant::now();
    while !holds() {
        if began.elapsed() > LIMIT {
            return Err(format!("not within {LIMIT:?}: {what}").into());
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}
