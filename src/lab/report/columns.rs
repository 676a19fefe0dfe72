//! The figures of a run. Every table has the same columns in the same units, and the other figures
//! stand beside it.

use faultline_timeline::{Figure, seconds};

use crate::{JudgedRun, Language, View};

/// The English cell of a figure that a run cannot have, such as the latency with acks=0.
pub const NOT_MEASURED: &str = "n/a";

/// One figure of a run.
pub struct Column {
    /// Its name in JSON.
    pub name: &'static str,
    /// Its name for people.
    pub title: &'static str,
    pub meaning: &'static str,
    /// The figure counts harm to records or clients, so a report on many seeds says how often it
    /// happens.
    pub is_outcome: bool,
    pub figure: fn(&JudgedRun) -> u64,
    /// Formats the figure.
    pub text: fn(u64) -> String,
    pub(crate) place: Place,
}

#[derive(Clone, Copy)]
pub(crate) enum Place {
    /// The figure is a column of every table, which each topic has too.
    Table,
    /// The figure stands beside the table if it is above zero.
    Beside,
    /// The figure is a part of another one, so only the longest reports show it.
    Part,
}

impl Column {
    /// All figures, those of the table first.
    pub fn all() -> &'static [Column] {
        COLUMNS
    }

    /// The columns of every table.
    pub(crate) fn of_table() -> impl Iterator<Item = &'static Column> + Clone {
        COLUMNS.iter().filter(|column| matches!(column.place, Place::Table))
    }

    pub(crate) fn title_in(&self, language: Language) -> String {
        self.translated("column-titles", language).unwrap_or_else(|| self.title.to_owned())
    }

    pub(crate) fn meaning_in(&self, language: Language) -> String {
        self.translated("column-meanings", language).unwrap_or_else(|| self.meaning.to_owned())
    }

    /// Its entry in a list of `zh-catalogue.ftl`.
    pub fn translated(&self, list: &str, language: Language) -> Option<String> {
        language.listed(list, &self.name.replace(' ', "-"))
    }

    /// Whether the figure is a part of another one, as `unknown` is of `sent`.
    pub fn is_part(&self) -> bool {
        matches!(self.place, Place::Part)
    }
}

/// The run's cells in the table.
pub(crate) fn cells(run: &JudgedRun, language: Language) -> Vec<String> {
    Column::of_table()
        .map(|column| match run.measured(column.name) {
            Some(_) => (column.text)((column.figure)(run)),
            None => language.plain("not-measured"),
        })
        .collect()
}

/// The figures above zero that are not in the table, each with its text.
pub(crate) fn other_figures(run: &JudgedRun) -> impl Iterator<Item = (&'static Column, String)> {
    let others = COLUMNS.iter().filter(|column| !matches!(column.place, Place::Table));
    others
        .filter(|column| (column.figure)(run) > 0)
        .map(|column| (column, (column.text)((column.figure)(run))))
}

/// The cells of one topic in the table.
pub(crate) fn topic_cells(run: &JudgedRun, topic: &str, language: Language) -> Vec<String> {
    let mut cells = Vec::new();
    for column in Column::of_table() {
        let figure = column.name.parse().expect("each column of the table is a figure");
        let value = run.figures.get_in(View::topic(topic), figure);
        cells.push(value.map_or_else(|| language.plain("not-measured"), column.text));
    }
    cells
}

/// The topics that have a row of their own, the worst first. An only topic has none.
pub(crate) fn topic_rows(run: &JudgedRun) -> Vec<&str> {
    let mut topics: Vec<&str> = run.figures.topics.keys().map(String::as_str).collect();
    if topics.len() == 1 {
        return Vec::new();
    }

    topics.sort_by_cached_key(|topic| {
        std::cmp::Reverse((run.conclusion.has_failed_in(topic), topic_harm(run, topic)))
    });
    topics
}

/// The harm to a topic, in the order in which it matters.
pub(crate) fn topic_harm(run: &JudgedRun, topic: &str) -> [u64; 6] {
    let figures = &run.figures;
    let view = View::topic(topic);
    [
        figures.topics[topic].counts.lost_or_unreadable,
        figures.shown_in(view, Figure::Skipped),
        figures.shown_in(view, Figure::Unprocessed),
        figures.shown_in(view, Figure::Repeated),
        figures.shown_in(view, Figure::Failed),
        figures.shown_in(view, Figure::WriteOutage),
    ]
}

const fn harm(
    name: &'static str,
    place: Place,
    figure: fn(&JudgedRun) -> u64,
    meaning: &'static str,
) -> Column {
    Column {
        name,
        title: name,
        meaning,
        is_outcome: true,
        figure,
        text: |count| count.to_string(),
        place,
    }
}

const fn count(
    name: &'static str,
    place: Place,
    figure: fn(&JudgedRun) -> u64,
    meaning: &'static str,
) -> Column {
    Column { is_outcome: false, ..harm(name, place, figure, meaning) }
}

const fn time(
    name: &'static str,
    place: Place,
    figure: fn(&JudgedRun) -> u64,
    meaning: &'static str,
) -> Column {
    Column { text: seconds, ..count(name, place, figure, meaning) }
}

const COLUMNS: &[Column] = {
    use Place::{Beside, Part, Table};
    &[
        count("sent", Table, |run| run.figures.counts.sent, "records that producers sent"),
        harm(
            "lost",
            Table,
            |run| run.figures.shown(Figure::Lost),
            "records that were acknowledged or sent with acks=0, and that no longer exist although \
             nobody deleted them",
        ),
        harm(
            "skipped",
            Table,
            |run| run.figures.shown(Figure::Skipped),
            "records that a consumer group moved past, and that no member processed",
        ),
        harm(
            "duplicated",
            Table,
            |run| run.figures.shown(Figure::Duplicated),
            "records that are in the log more than once",
        ),
        harm(
            "failed",
            Table,
            |run| run.figures.shown(Figure::Failed),
            "records whose send failed, or that are unconfirmed",
        ),
        Column {
            is_outcome: true,
            ..time(
                "write-outage",
                Table,
                |run| run.figures.shown(Figure::WriteOutage),
                "the waits above 1 s from a wish to send to the next acknowledgement, added up \
                 for the worst partition",
            )
        },
        time(
            "stall",
            Table,
            |run| run.figures.shown(Figure::Stall),
            "the longest time in which a group had records waiting and finished none",
        ),
        time(
            "latency",
            Table,
            |run| run.figures.produce_latency_ms.map_or(0, |latency| latency.p99.ceil() as u64),
            "99 of 100 acknowledgements came within this time",
        ),
        Column {
            title: "acknowledged",
            ..count(
                "acked",
                Beside,
                |run| run.figures.counts.acked,
                "records that were acknowledged",
            )
        },
        Column {
            title: "unreadable",
            ..harm(
                "unreadable-records",
                Beside,
                |run| run.figures.counts.unreadable,
                "records that may be lost, in partitions that could not be read to their end",
            )
        },
        harm(
            "deleted",
            Beside,
            |run| run.figures.counts.deleted,
            "written records that retention or a client deleted",
        ),
        harm(
            "unconfirmed",
            Beside,
            |run| run.figures.counts.unconfirmed,
            "records that are not in the log, and whose send timed out or never ended",
        ),
        harm(
            "written without an acknowledgement",
            Beside,
            |run| run.figures.counts.written_unacknowledged,
            "records that are in the log, although their send timed out or never ended",
        ),
        harm(
            "missing",
            Part,
            |run| run.figures.counts.sent_and_missing,
            "records without a certain outcome that are not in the log",
        ),
        harm(
            "aborted",
            Beside,
            |run| run.figures.counts.aborted,
            "records of transactions that their application aborted",
        ),
        count(
            "unknown",
            Part,
            |run| run.figures.counts.unknown,
            "records without a certain outcome: acks=0, or a timeout",
        ),
        count(
            "processed",
            Beside,
            |run| run.figures.shown(Figure::Processed),
            "records that groups processed",
        ),
        harm(
            "unprocessed",
            Beside,
            |run| run.figures.shown(Figure::Unprocessed),
            "written records in the log that a group has neither processed nor skipped",
        ),
        harm(
            "exhausted",
            Beside,
            |run| run.figures.shown(Figure::Exhausted),
            "records that a share group gave up after their last delivery",
        ),
        harm(
            "dead-lettered",
            Beside,
            |run| run.figures.shown(Figure::DeadLettered),
            "records that a group moved to its dead letter topic",
        ),
        count(
            "lag",
            Beside,
            |run| run.figures.shown(Figure::Lag),
            "the most records that waited for one group in one partition",
        ),
        Column {
            title: "committed lag",
            ..count(
                "committed-lag",
                Beside,
                |run| run.figures.shown(Figure::CommittedLag),
                "the highest lag that kafka-consumer-groups.sh would have shown for a partition",
            )
        },
        Column {
            title: "as the committed lag at the end",
            ..harm(
                "final-lag",
                Beside,
                |run| run.figures.shown(Figure::FinalLag),
                "the lag that kafka-consumer-groups.sh shows at the end, with markers",
            )
        },
        Column {
            title: "failed commits",
            ..count(
                "failed-commits",
                Beside,
                |run| run.figures.shown(Figure::FailedCommits),
                "offset commits that ended with an error",
            )
        },
        time(
            "rebalancing",
            Beside,
            |run| run.figures.shown(Figure::Rebalancing),
            "the time in which some member of a group waited for a rebalance to end",
        ),
        Column {
            title: "processing delay",
            ..time(
                "processing-delay",
                Beside,
                |run| run.figures.shown(Figure::ProcessingDelay),
                "the longest time from the send of a record until a group had processed it",
            )
        },
        harm(
            "reprocessed",
            Beside,
            |run| run.figures.shown(Figure::Reprocessed),
            "records that a group processed again",
        ),
        harm(
            "out of order",
            Beside,
            |run| run.figures.shown(Figure::OutOfOrder),
            "records that a group processed after a newer one of the same key",
        ),
        count(
            "overtaken",
            Beside,
            |run| run.figures.shown(Figure::Overtaken),
            "records that a group processed after a later one of their producer, with another key \
             or none",
        ),
        harm(
            "mirror-missing",
            Beside,
            |run| run.figures.shown(Figure::MirrorMissing),
            "written records that the target lacks",
        ),
        harm(
            "mirror-duplicated",
            Beside,
            |run| run.figures.shown(Figure::MirrorDuplicated),
            "records copied twice",
        ),
        harm(
            "mirror-aborted",
            Beside,
            |run| run.figures.shown(Figure::MirrorAborted),
            "aborted records on the target",
        ),
        harm(
            "mirror-extra",
            Beside,
            |run| run.figures.shown(Figure::MirrorExtra),
            "records that only the target has",
        ),
        count(
            "pauses",
            Beside,
            |run| run.figures.pauses.count,
            "the number of pauses that add up to the write outage",
        ),
        time(
            "no owner",
            Beside,
            |run| run.figures.shown(Figure::Unowned),
            "the time in which partitions of a group had no owner, added up",
        ),
        time(
            "read delay",
            Beside,
            |run| run.figures.shown(Figure::ReadDelay),
            "the longest time until a consumer had read an acknowledged record",
        ),
        time(
            "under-replicated",
            Beside,
            |run| run.figures.shown(Figure::UnderReplicated),
            "the time in which a partition had fewer in-sync replicas than replicas",
        ),
    ]
};
