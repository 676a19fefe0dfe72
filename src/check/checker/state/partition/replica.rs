//! One replica of a partition: its log, and what its broker believes about it.

use faultline_trace::range;

use crate::rules::prelude::*;

pub(crate) struct Replica {
    pub broker: BrokerId,
    pub log: faultline_trace::Replica,
    pub high_watermark: Offset,
    /// The log was compared with the committed one below this offset.
    pub compared: Offset,
    /// Of each producer's batches below this offset it knows only the last
    /// (`ProducerStateManager.writeSnapshot`).
    pub known_from: Offset,
    /// `flush.messages` counts the records from this offset on.
    pub unflushed_from: Offset,
    /// A recovery need not read below this offset. A damaged batch does not lower it.
    pub recovery_point: Offset,
    /// The records that it has deleted from the beginning of its log, oldest deletion first.
    pub deleted: Vec<Deleted>,
    pub last_recovery: Option<Recovery>,
    /// The disk fault that had damaged the marker or the recovery point by which its log was
    /// loaded.
    pub misled: Option<Exemption>,
    pub wrong_epochs: Option<WrongEpochs>,
    /// The highest leader epoch that it has known.
    pub leader_epoch: Option<LeaderEpoch>,
    /// How often it was truncated since it was loaded or learned of a leader epoch.
    pub truncations: u32,
    /// No process has loaded it since an orderly stop. Its directory may have been offline
    /// meanwhile.
    pub is_closed: bool,
    /// The broker's present process has loaded it from its files.
    pub is_loaded: bool,
    /// It lost power after the controller had last registered its broker.
    pub is_loss_unheard: bool,
    /// The first epoch in which it has led since its last power loss.
    pub led_after_power_loss: Option<LeaderEpoch>,
    /// It lost its log with a replaced disk, and has not lost power with a new log since.
    pub is_replaced: bool,
    /// Its whole directory has gone at some time, such as with its disk or in a reassignment.
    pub was_emptied: bool,
    /// The epoch in which it leads, by its own belief.
    pub leads: Option<LeaderEpoch>,
    pub leadership: Leadership,
}

/// A broker has loaded a log after an unclean shutdown.
#[derive(Clone, Copy)]
pub(crate) struct Recovery {
    pub event: EventId,
    /// It has checked the CRC of every batch from this offset on.
    pub checked_from: Offset,
}

/// The epoch cache that a replica has loaded from a damaged checkpoint contradicts its batches.
pub(crate) struct WrongEpochs {
    pub offsets: Range<Offset>,
    pub damage: Exemption,
}

/// The records of one leader epoch that one deletion took from a replica.
pub(crate) struct Deleted {
    pub offsets: Range<Offset>,
    pub leader_epoch: LeaderEpoch,
    pub event: EventId,
}

/// The view that a replica has while it leads.
#[derive(Default)]
pub(crate) struct Leadership {
    pub isr_size: usize,
    /// [`Partition::replicas_min`] when it last heard of its ISR. A deposed leader does not hear of
    /// added replicas.
    pub replicas_min: usize,
    pub maximal_isr: Vec<BrokerId>,
    /// It waits for the controller to accept another ISR.
    pub asks_for_isr: bool,
    /// The highest high watermark that it has had in this epoch.
    pub high_watermark: Option<Offset>,
    /// When it last appended, and when it made the last append that all of its ISR has fetched.
    pub appended_at: Option<Time>,
    pub replicated_at: Option<Time>,
    /// Its log end when it was elected again, if it never saw the epoch in which another broker
    /// led. Its followers may have dropped what they had confirmed up to there.
    pub stale_to: Option<Offset>,
}

impl Replica {
    pub(super) fn new(broker: BrokerId, log: faultline_trace::Replica) -> Replica {
        Replica {
            broker,
            log,
            high_watermark: Offset::ZERO,
            compared: Offset::ZERO,
            known_from: Offset::ZERO,
            unflushed_from: Offset::ZERO,
            recovery_point: Offset::ZERO,
            deleted: Vec::new(),
            last_recovery: None,
            misled: None,
            wrong_epochs: None,
            leader_epoch: None,
            truncations: 0,
            is_closed: false,
            is_loaded: false,
            is_loss_unheard: false,
            led_after_power_loss: None,
            is_replaced: false,
            was_emptied: false,
            leads: None,
            leadership: Leadership::default(),
        }
    }

    /// Forgets everything that was in the replica's directory.
    pub fn start_over(&mut self) {
        let Replica { is_loss_unheard, is_replaced, .. } = *self;
        *self = Replica {
            is_loss_unheard,
            is_replaced,
            was_emptied: true,
            ..Replica::new(self.broker, std::mem::take(&mut self.log))
        };
    }

    pub fn range(&self, from: Offset, to: Offset) -> &[BatchInfo] {
        range(&self.log.batches, from, to)
    }
}
