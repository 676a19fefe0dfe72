//! `--shard I/N` runs one machine's part of a campaign, and appends each finished block to a file.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, bail, ensure};
use faultline_fuzz::shard::{Block, Head, Kept, Plan, Shard, line};
use faultline_run_report::folder::OutputFolder;
use faultline_runner::pool::lock;
use faultline_scenario::FileKind;

use super::{BUILD, Exit, inform, print, schema};

const NO_SHARD: &str = "this is not the file of a shard";

/// Reports a shard whose last runs have outlasted Ctrl-C.
pub(crate) fn interrupted() -> Exit {
    crate::interrupt::say("the finished blocks are saved, and the same command continues the shard")
}

/// The file of a shard.
pub struct Log<P: Plan> {
    path: PathBuf,
    file: File,
    state: Mutex<ShardProgress<P>>,
    /// This flag is set if the file cannot be written.
    stop: &'static AtomicBool,
}

struct ShardProgress<P: Plan> {
    kept: Kept<P>,
    /// Finished blocks that wait for an earlier block, because the file is in order.
    waiting: BTreeMap<u64, Block<P::Result>>,
    failed: Option<io::Error>,
}

impl<P: Plan> Log<P> {
    /// Continues the file of a shard, or creates it.
    pub fn open(
        plan: P,
        shard: Shard,
        folder: &OutputFolder,
        stop: &'static AtomicBool,
    ) -> anyhow::Result<Log<P>> {
        let head = Head::of(plan, shard, BUILD.to_owned());
        let path = folder.path_of(head.file_name());
        let place = || path.display().to_string();
        let file = folder.open_log(&head.file_name())?;
        let (file, kept) = resume(file, head).with_context(place)?;

        if !kept.blocks.is_empty() {
            inform(&format!(
                "{}: {} of {} blocks are done",
                place(),
                kept.blocks.len(),
                kept.head.blocks()
            ));
        }

        let state = Mutex::new(ShardProgress { kept, waiting: BTreeMap::new(), failed: None });
        Ok(Log { path, file, state, stop })
    }

    /// Returns the number of finished blocks.
    pub fn done(&self) -> u64 {
        lock(&self.state).kept.blocks.len() as u64
    }

    /// Writes a block once all before it are written.
    pub fn add(&self, block: Block<P::Result>) {
        let state = &mut *lock(&self.state);
        state.waiting.insert(block.block, block);
        while let Some(block) = state.waiting.remove(&state.kept.next()) {
            if let Err(error) = (&self.file).write_all(line(&block).as_bytes()) {
                state.failed.get_or_insert(error);
                self.stop.store(true, Ordering::Relaxed);
                return;
            }
            state.kept.blocks.push(block);
        }
    }

    /// Prints the progress of the shard, followed by the `summary` of its blocks.
    pub fn finish(self, summary: impl Fn(&[Block<P::Result>]) -> String) -> anyhow::Result<Exit> {
        let ShardProgress { kept, failed, .. } =
            self.state.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
        if let Some(error) = failed {
            return Err(error).with_context(|| self.path.display().to_string());
        }

        let is_complete = kept.is_complete();
        let state = if is_complete {
            "is complete"
        } else {
            "was interrupted, and the same command continues it"
        };
        let shard = kept.head.shard;
        let done = kept.blocks.len();
        let all = kept.head.blocks();
        print(&format!(
            "shard {shard} {state}: {done} of {all} blocks, {}\n",
            summary(&kept.blocks)
        ))?;
        Ok(if is_complete { Exit::AsExpected } else { Exit::Broken })
    }
}

/// Prepares a shard's file for appending after its last complete line. A new file gets its header.
fn resume<P: Plan>(mut file: File, head: Head<P>) -> anyhow::Result<(File, Kept<P>)> {
    wait_for_others(&file);

    let stored = FileKind::Shard.read_from(&file)?;
    schema::ensure_known(&stored)?;
    let kept = Kept::<P>::parse(&stored).context(NO_SHARD)?;
    let Some(kept) = kept else {
        // A killed shard may have left a part of its header. Any other text is somebody else's.
        let text = line(&head);
        ensure!(text.starts_with(&stored), NO_SHARD);
        file.set_len(0)?;
        file.write_all(text.as_bytes())?;
        return Ok((file, Kept { head, blocks: Vec::new(), length: text.len() }));
    };

    if kept.head.plan.command() != head.plan.command() {
        bail!("it belongs to another command, `{}`: use another --out", kept.head.plan.command());
    }
    if kept.head.build != head.build {
        bail!("another build of Faultline began it: continue with that one, or use another --out");
    }
    if kept.head.plan != head.plan {
        bail!(
            "{} has changed since this shard began: use another --out",
            kept.head.plan.changed_input(&head.plan)
        );
    }

    file.set_len(kept.length as u64)?;
    Ok((file, kept))
}

/// A scheduler may restart a shard whose first process is still alive on an unreachable machine.
/// The second process then waits for the first. Errors are ignored, because some network file
/// systems have no locks.
fn wait_for_others(file: &File) {
    if matches!(file.try_lock(), Err(fs::TryLockError::WouldBlock)) {
        inform("another process runs this shard: waiting for it");
        let _ = file.lock();
    }
}
