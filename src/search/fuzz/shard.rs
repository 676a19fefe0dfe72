//! Splits work into shards for several machines, and merges their results ([`join`]).
//!
//! Each shard writes a JSON Lines file: a [`Head`], then each completed [`Block`]. Nothing in it
//! depends on time or on the number of jobs. So a killed shard resumes after its last whole line,
//! and ends with the same bytes.
//!
//! `fuzz` shards a campaign, and `run` the scenarios of a folder. Each defines its blocks with a
//! [`Plan`].

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use faultline_verdict::SCHEMA;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// The [`Plan::NAME`] of `faultline fuzz --on`. That plan is among the tools, but the testbed must
/// recognize its files.
pub const REAL_CAMPAIGN: &str = "episodes";

/// Work that consists of independent blocks.
pub trait Plan: Clone + PartialEq + Serialize + DeserializeOwned {
    /// The prefix of its file names.
    const NAME: &'static str;
    /// The result of one block.
    type Result: Clone + Serialize + DeserializeOwned;

    fn blocks(&self) -> u64;
    /// The command line that does all of it on one machine.
    fn command(&self) -> String;
    /// Names the input in which `other` differs despite having the same command: `the scenario
    /// min-isr-1`.
    fn changed_input(&self, other: &Self) -> String;
}

/// One share of the work: every nth block.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Shard {
    /// The shard's number, counting from 1.
    #[serde(rename = "shard")]
    number: u64,
    of: u64,
}

impl Shard {
    pub const WHOLE: Shard = Shard { number: 1, of: 1 };

    /// Returns `None` unless `number` is between 1 and `of`.
    pub fn new(number: u64, of: u64) -> Option<Shard> {
        if (1..=of).contains(&number) { Some(Shard { number, of }) } else { None }
    }

    /// The global number of this shard's block `index`.
    pub fn block(self, index: u64) -> u64 {
        (self.number - 1).saturating_add(index.saturating_mul(self.of))
    }

    /// The number of this shard's blocks, out of `blocks` in total.
    pub fn share(self, blocks: u64) -> u64 {
        blocks.saturating_sub(self.number - 1).div_ceil(self.of)
    }

    pub fn has(self, block: u64) -> bool {
        block % self.of == self.number - 1
    }

    fn all(self) -> impl Iterator<Item = Shard> {
        (1..=self.of).map(move |number| Shard { number, ..self })
    }
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.of)
    }
}

impl FromStr for Shard {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Shard, &'static str> {
        let numbers = text
            .split_once('/')
            .and_then(|(number, of)| Some((number.parse().ok()?, of.parse().ok()?)));
        let (number, of) = numbers.ok_or("a shard is written 3/8: the third of eight")?;
        Shard::new(number, of).ok_or("shards are counted from 1: the last of eight is 8/8")
    }
}

/// The first line of a shard's file, which identifies the work.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Head<P> {
    schema: u32,
    /// Identifies the build of Faultline, because only the same build gives the same runs.
    pub build: String,
    #[serde(flatten)]
    pub plan: P,
    #[serde(flatten)]
    pub shard: Shard,
}

impl<P: Plan> Head<P> {
    pub fn of(plan: P, shard: Shard, build: String) -> Head<P> {
        Head { schema: SCHEMA, build, plan, shard }
    }

    pub fn file_name(&self) -> String {
        format!("{}-{}-of-{}.jsonl", P::NAME, self.shard.number, self.shard.of)
    }

    /// The command that runs the shard.
    fn command(&self, directory: &str) -> String {
        let directory = faultline_scenario::escape::shell_word(directory);
        format!("{} --shard {} --out {directory}", self.plan.command(), self.shard)
    }

    /// The number of blocks in the shard.
    pub fn blocks(&self) -> u64 {
        self.shard.share(self.plan.blocks())
    }
}

/// A block that is complete.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Block<R> {
    /// The block's global number, counting from 0.
    pub block: u64,
    #[serde(flatten)]
    pub result: R,
}

/// The content of a shard's file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Kept<P: Plan> {
    pub head: Head<P>,
    /// The shard's completed blocks, from its first one and without gaps.
    pub blocks: Vec<Block<P::Result>>,
    /// The length of all complete lines, in bytes. The file may end with a line that was cut off.
    pub length: usize,
}

impl<P: Plan> Kept<P> {
    /// Parses a shard's file. Returns `None` if the head is incomplete, and an error if it is
    /// invalid.
    pub fn parse(text: &str) -> Result<Option<Kept<P>>, serde_json::Error> {
        let mut lines = text.split_inclusive('\n').take_while(|line| line.ends_with('\n'));
        let Some(first) = lines.next() else { return Ok(None) };
        let mut kept =
            Kept { head: serde_json::from_str(first)?, blocks: Vec::new(), length: first.len() };
        for line in lines {
            match serde_json::from_str::<Block<P::Result>>(line) {
                Ok(block) if block.block == kept.next() => kept.blocks.push(block),
                Ok(_) | Err(_) => break,
            }
            kept.length += line.len();
        }
        Ok(Some(kept))
    }

    /// The number of the block that comes next.
    pub fn next(&self) -> u64 {
        self.head.shard.block(self.blocks.len() as u64)
    }

    pub fn is_complete(&self) -> bool {
        self.blocks.len() as u64 >= self.head.blocks()
    }
}

/// A line of a shard's file.
pub fn line(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("plain data") + "\n"
}

/// The reason shards cannot be joined. Files are named as they were given.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum JoinError {
    #[error("{} and {} were written by different builds of Faultline", .0[0], .0[1])]
    Builds([String; 2]),
    #[error("{} and {} do not belong together:\n  {}\n  {}", .0[0], .0[1], .1[0], .1[1])]
    Plans([String; 2], [String; 2]),
    #[error("{} and {} ran the same command, but {} changed between them", .0[0], .0[1], .1)]
    Inputs([String; 2], String),
    #[error("{} and {} belong to different numbers of shards", .0[0], .0[1])]
    Cuts([String; 2]),
    /// `shards` has one line per incomplete shard.
    #[error(
        "{} of {of} shards are not complete; these commands continue them:{}",
        .shards.len(),
        .shards.concat()
    )]
    Incomplete { shards: Vec<String>, of: u64 },
}

/// A block, and the file that it comes from.
pub type Joined<'a, P> = (&'a str, &'a Block<<P as Plan>::Result>);

/// Returns all blocks in order, as one machine would have produced them. `files` maps names to
/// contents and must not be empty. `directory` appears in the commands that complete missing
/// shards.
pub fn join<'a, P: Plan>(
    files: &'a BTreeMap<String, Kept<P>>,
    directory: &str,
) -> Result<(&'a P, Vec<Joined<'a, P>>), JoinError> {
    let (first_name, Kept { head: first, .. }) = files.first_key_value().expect("there is a shard");

    // A shard that was started on two machines has two files with the same blocks, and the longer
    // one is used.
    let mut shards: BTreeMap<Shard, (&str, &Kept<P>)> = BTreeMap::new();
    for (name, kept) in files {
        let Head { schema: _, build, plan, shard } = &kept.head;
        let names = [first_name.clone(), name.clone()];
        if plan.command() != first.plan.command() {
            return Err(JoinError::Plans(names, [first.plan.command(), plan.command()]));
        }
        if *build != first.build {
            return Err(JoinError::Builds(names));
        }
        if *plan != first.plan {
            return Err(JoinError::Inputs(names, first.plan.changed_input(plan)));
        }
        if shard.of != first.shard.of {
            return Err(JoinError::Cuts(names));
        }

        let known = shards.entry(*shard).or_insert((name, kept));
        if kept.blocks.len() > known.1.blocks.len() {
            *known = (name, kept);
        }
    }

    let mut open = Vec::new();
    for shard in first.shard.all() {
        let head = Head { shard, ..first.clone() };
        let done = shards.get(&shard).map_or(0, |(_, kept)| kept.blocks.len() as u64);
        let all = head.blocks();
        if done < all {
            open.push(format!(
                "\n  {shard} has {done} of {all} blocks: {}",
                head.command(directory)
            ));
        }
    }
    if !open.is_empty() {
        return Err(JoinError::Incomplete { shards: open, of: first.shard.of });
    }

    let blocks =
        shards.values().flat_map(|(name, kept)| kept.blocks.iter().map(|block| (*name, block)));
    let mut blocks: Vec<Joined<'a, P>> = blocks.collect();
    blocks.sort_by_key(|(_, block)| block.block);
    Ok((&first.plan, blocks))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts to a number.
    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    struct Count {
        to: u64,
    }

    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    struct Number {
        number: String,
    }

    impl Plan for Count {
        const NAME: &'static str = "count";
        type Result = Number;

        fn blocks(&self) -> u64 {
            self.to
        }

        fn command(&self) -> String {
            format!("count to {}", self.to)
        }

        fn changed_input(&self, _: &Count) -> String {
            unreachable!("the command says everything")
        }
    }

    /// A complete shard.
    fn kept(number: u64, of: u64) -> Kept<Count> {
        let head = Head::of(
            Count { to: 6 },
            Shard::new(number, of).expect("it is one of them"),
            "a".to_owned(),
        );
        let block = |index| {
            let block = head.shard.block(index);
            Block { block, result: Number { number: format!("number {block}") } }
        };
        let blocks: Vec<Block<Number>> = (0..head.blocks()).map(block).collect();
        let length = text(&head, &blocks).len();
        Kept { head, blocks, length }
    }

    fn text(head: &Head<Count>, blocks: &[Block<Number>]) -> String {
        line(head) + &blocks.iter().map(line).collect::<String>()
    }

    fn join_all(kept: impl IntoIterator<Item = Kept<Count>>) -> Result<Vec<u64>, String> {
        let files =
            kept.into_iter().enumerate().map(|(at, kept)| (format!("file {at}"), kept)).collect();
        let (_, blocks) = join(&files, "nightly").map_err(|error| error.to_string())?;
        Ok(blocks.into_iter().map(|(_, block)| block.block).collect())
    }

    #[test]
    fn every_block_belongs_to_one_shard() {
        for of in 1..9 {
            assert_eq!(
                join_all((1..=of).map(|number| kept(number, of))),
                Ok((0..6).collect()),
                "{of} shards"
            );
            let has = |block: u64| {
                (1..=of).filter(|number| kept(*number, of).head.shard.has(block)).count()
            };
            assert!((0..6).all(|block| has(block) == 1), "{of} shards");
        }
    }

    #[test]
    fn a_shard_is_one_of_those_that_there_are() {
        assert_eq!("3/8".parse(), Ok(Shard { number: 3, of: 8 }));
        for wrong in ["0/8", "9/8", "0/0", "3", "3/", "a/b", "-1/8"] {
            assert!(wrong.parse::<Shard>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn what_was_cut_off_is_not_kept() {
        let whole = kept(1, 2);
        let text = text(&whole.head, &whole.blocks);
        assert_eq!(Kept::parse(&text).expect("it is a shard's file"), Some(whole.clone()));
        let second = text.match_indices('\n').nth(1).expect("it has blocks").0 + 1;
        let zeros = text[..second].to_owned() + "\0\0\n";
        // In the middle of a line, just before its end, and after a power loss.
        for cut in [text[..second + 9].to_owned(), text[..text.len() - 1].to_owned(), zeros] {
            let part: Kept<Count> =
                Kept::parse(&cut).expect("it is a shard's file").expect("it has a head");
            assert!(
                !part.is_complete()
                    && !part.blocks.is_empty()
                    && whole.blocks.starts_with(&part.blocks),
                "{cut}"
            );
            assert!(text.starts_with(&cut[..part.length]), "{cut}");
        }
        assert_eq!(Kept::<Count>::parse("{\"schema\":1").expect("it was cut off"), None);
        assert!(Kept::<Count>::parse("{}\n").is_err(), "this is no shard");
    }

    #[test]
    fn a_shard_that_was_begun_twice_counts_once() {
        let begun = Kept { blocks: Vec::new(), ..kept(2, 3) };
        assert_eq!(join_all([begun, kept(3, 3), kept(2, 3), kept(1, 3)]), Ok((0..6).collect()));
    }

    #[test]
    fn shards_that_are_missing_or_of_something_else_are_named() {
        let error =
            |kept: Vec<Kept<Count>>| join_all(kept).expect_err("they do not belong together");
        let begun = Kept { blocks: kept(2, 3).blocks[..1].to_vec(), ..kept(2, 3) };
        assert_eq!(
            error(vec![begun, kept(1, 3)]),
            "2 of 3 shards are not complete; these commands continue them:
  2/3 has 1 of 2 blocks: count to 6 --shard 2/3 --out nightly
  3/3 has 0 of 2 blocks: count to 6 --shard 3/3 --out nightly"
        );
        let mut other = kept(2, 2);
        other.head.build = "b".to_owned();
        assert_eq!(
            error(vec![kept(1, 2), other]),
            "file 0 and file 1 were written by different builds of Faultline"
        );
        let mut other = kept(2, 2);
        other.head.plan.to = 7;
        assert!(
            error(vec![kept(1, 2), other])
                .ends_with("do not belong together:\n  count to 6\n  count to 7")
        );
        assert!(
            error(vec![kept(1, 2), kept(2, 3)]).ends_with("belong to different numbers of shards")
        );
    }
}
