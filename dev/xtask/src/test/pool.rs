//! Runs test programs side by side. Most of them wait most of the time, so there are more of them than cores.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use quark_testbed::Folder;

use super::second_try::Ending;
use crate::process::{self, Failure, Result};

/// So many programs always run for each core.
const LEAST: usize = 2;
/// Up to so many run for each core while the processors have time left.
const MOST: usize = 6;
/// The time over which the load of the processors is measured.
const SAMPLE: Duration = Duration::from_millis(200);

/// A program that runs one test or several.
pub(super) struct Job {
    pub(super) name: String,
    pub(super) command: Command,
}

impl Job {
    /// Returns true if it runs silos of all languages at once.
    fn is_crowded(&self) -> bool {
        self.name.contains("python-tests/interop/")
    }

    /// Returns true if it has so many busy processes that any other job would starve.
    fn runs_alone(&self) -> bool {
        self.name.contains("test_many_silos.py")
    }

    /// Crowded jobs wait for one compiler, which looks like spare time. Together, they would then starve their silos.
    fn fits_beside(&self, running: &[Running], cores: usize) -> bool {
        if running.iter().any(|one| self.runs_alone() || one.job.runs_alone()) {
            return false;
        }
        !self.is_crowded() || running.iter().filter(|one| one.job.is_crowded()).count() < cores
    }
}

/// The result of a job.
pub(super) struct Ended {
    pub(super) job: Job,
    pub(super) status: ExitStatus,
    pub(super) ending: Ending,
    /// Standard output and standard error.
    pub(super) output: String,
    pub(super) took: Duration,
}

struct Running {
    job: Job,
    child: Child,
    output: PathBuf,
    began: Instant,
}

/// Runs jobs, and keeps their times in a file, so that the next run can begin with the longest.
pub(super) struct Pool {
    /// A job is killed after this time.
    limit: Duration,
    file: PathBuf,
    /// Seconds on the clock and of processor time, by the name of the job.
    times: HashMap<String, (f64, f64)>,
}

impl Pool {
    pub(super) fn new(file: PathBuf, limit: Duration) -> Self {
        let parse = |line: &str| {
            let [took, busy, name] = line.splitn(3, '\t').collect::<Vec<_>>()[..] else { return None };
            Some((name.to_owned(), (took.parse().ok()?, busy.parse().ok()?)))
        };
        let times = fs::read_to_string(&file).unwrap_or_default().lines().filter_map(parse).collect();
        Self { limit, file, times }
    }

    /// Runs the jobs, those without a known time first, and gives each result to `ended`.
    pub(super) fn run(&mut self, mut jobs: Vec<Job>, mut ended: impl FnMut(Ended)) -> Result<()> {
        // Background commands ignore SIGINT, and under nohup SIGHUP. Children would inherit that, and tests send them.
        for signal in [libc::SIGINT, libc::SIGHUP] {
            // SAFETY: no handler is involved.
            unsafe { libc::signal(signal, libc::SIG_DFL) };
        }
        let time = |job: &Job| self.times.get(&job.name).map_or(f64::INFINITY, |times| times.0);
        jobs.sort_by(|one, other| time(other).total_cmp(&time(one)));
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let (folder, mut load) = (Folder::new(), Load::new());
        let (mut waiting, mut running) = (Vec::from_iter(jobs.into_iter().enumerate()), Vec::new());
        let mut width = LEAST * cores;
        while !waiting.is_empty() || !running.is_empty() {
            match load.spare_cores(cores) {
                Some(0.25..) => width = (running.len() + 1).clamp(LEAST * cores, MOST * cores),
                Some(_) => width = (width - 1).max(LEAST * cores),
                None => {}
            }
            while running.len() < width
                && let Some(at) = waiting.iter().position(|(_, job)| job.fits_beside(&running, cores))
            {
                let (number, job) = waiting.remove(at);
                running.push(Running::start(job, folder.path().join(number.to_string()))?);
            }
            let found =
                running.iter_mut().enumerate().find_map(|(at, one)| Some((at, one.reap(self.limit)?)));
            let Some((at, (status, busy))) = found else {
                std::thread::sleep(Duration::from_millis(5));
                continue;
            };
            let Running { job, output, began, .. } = running.swap_remove(at);
            let output = String::from_utf8_lossy(&fs::read(output).unwrap_or_default()).into_owned();
            self.times.insert(job.name.clone(), (began.elapsed().as_secs_f64(), busy));
            let ending = match status.signal() {
                None => Ending::Exit,
                Some(libc::SIGKILL) if began.elapsed() > self.limit => Ending::Limit,
                Some(_) => Ending::Crash,
            };
            ended(Ended { job, status, ending, output, took: began.elapsed() });
        }
        self.save()
    }

    fn save(&self) -> Result<()> {
        let mut times: Vec<_> = self.times.iter().collect();
        times.sort_by(|one, other| other.1.0.total_cmp(&one.1.0));
        let mut text = "seconds\tof processor time\ttest\n".to_owned();
        for (name, (took, busy)) in times {
            let _ = writeln!(text, "{took:.2}\t{busy:.2}\t{name}");
        }
        fs::write(&self.file, text).map_err(|e| Failure::new(format!("{}: {e}", self.file.display())))
    }
}

impl Running {
    fn start(mut job: Job, output: PathBuf) -> Result<Self> {
        // A file instead of a pipe, which would fill up, and which a forgotten child would keep open.
        let files = File::create(&output).and_then(|file| Ok((file.try_clone()?, file)));
        let (out, errors) = files.map_err(|e| Failure::new(format!("{}: {e}", output.display())))?;
        let child = job.command.stdin(Stdio::null()).stdout(out).stderr(errors).spawn();
        // The command would keep the file open.
        job.command.stdout(Stdio::null()).stderr(Stdio::null());
        let child = child.map_err(|error| process::not_started(&job.command, &error))?;
        Ok(Self { job, child, output, began: Instant::now() })
    }

    /// Returns the status and the seconds of processor time, if the program has ended.
    fn reap(&mut self, limit: Duration) -> Option<(ExitStatus, f64)> {
        if self.began.elapsed() > limit {
            let _ = self.child.kill();
        }
        let (pid, mut status) = (self.child.id().cast_signed(), 0);
        // SAFETY: zeros are a valid `rusage`, and both pointers are valid during the call.
        let usage = unsafe {
            let mut usage = std::mem::zeroed();
            (libc::wait4(pid, &mut status, libc::WNOHANG, &mut usage) == pid).then_some(usage)?
        };
        Some((ExitStatus::from_raw(status), process::seconds(&usage)))
    }
}

/// Measures how busy the processors are.
struct Load {
    since: Instant,
    /// The spare ticks and all ticks until then.
    ticks: (u64, u64),
}

impl Load {
    fn new() -> Self {
        let text = fs::read_to_string("/proc/stat").unwrap_or_default();
        let fields = text.split_whitespace().skip(1).take(8);
        let ticks: Vec<u64> = fields.map(|field| field.parse().unwrap_or_default()).collect();
        // The fourth number is idle time, the fifth the wait for disks.
        Self { since: Instant::now(), ticks: (ticks.iter().skip(3).take(2).sum(), ticks.iter().sum()) }
    }

    /// Returns the number of idle cores, once in each [`SAMPLE`].
    fn spare_cores(&mut self, cores: usize) -> Option<f64> {
        if self.since.elapsed() < SAMPLE {
            return None;
        }
        let before = std::mem::replace(self, Self::new()).ticks;
        let (spare, all) = (self.ticks.0.saturating_sub(before.0), self.ticks.1.saturating_sub(before.1));
        Some(cores as f64 * spare as f64 / all.max(1) as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(name: &str, script: &str, folder: &Folder) -> Job {
        let mut command = Command::new("sh");
        command.args(["-c", script]).current_dir(folder.path());
        Job { name: name.to_owned(), command }
    }

    fn results(jobs: Vec<Job>, folder: &Folder, limit: Duration) -> Vec<(String, Option<i32>, String)> {
        let mut results = Vec::new();
        let see = |ended: Ended| results.push((ended.job.name, ended.status.code(), ended.output));
        Pool::new(folder.path().join("times"), limit).run(jobs, see).unwrap();
        results.sort();
        results
    }

    #[test]
    fn jobs_run_side_by_side_and_each_has_its_own_status_and_output() {
        let folder = Folder::new();
        let jobs = vec![
            job("a", "until [ -e made ]; do sleep 0.01; done; echo out; echo error >&2", &folder),
            job("b", "touch made; exit 3", &folder),
        ];
        let expected = [("a".into(), Some(0), "out\nerror\n".into()), ("b".into(), Some(3), String::new())];
        assert_eq!(results(jobs, &folder, Duration::from_secs(60)), expected);
    }

    #[test]
    fn a_job_that_hangs_is_killed() {
        let folder = Folder::new();
        assert_eq!(ending("exec sleep 600", &folder, Duration::from_millis(50)), Some(Ending::Limit));
    }

    #[test]
    fn a_job_that_is_killed_before_its_limit_has_crashed() {
        let (folder, limit) = (Folder::new(), Duration::from_secs(600));
        assert_eq!(ending("kill -KILL $$", &folder, limit), Some(Ending::Crash));
        assert_eq!(ending("exit 1", &folder, limit), Some(Ending::Exit));
    }

    fn ending(script: &str, folder: &Folder, limit: Duration) -> Option<Ending> {
        let mut ending = None;
        let see = |ended: Ended| ending = Some(ended.ending);
        Pool::new(folder.path().join("times"), limit).run(vec![job("a", script, folder)], see).unwrap();
        ending
    }
}
