//! The one serialized form of a trace, which the command line, the server and the web UI share.

use serde::{Deserialize, Serialize};

use super::trace::{TraceBlock, TraceOutcome, TracePlace, TraceStep};
use crate::format::filename;
use crate::types::{FileNumber, Level};

/// The fields of a [`TraceStep`].
#[derive(Serialize, Deserialize)]
pub(super) struct StepFields {
    #[serde(flatten)]
    place: PlaceFields,
    #[serde(flatten)]
    outcome: TraceOutcome,
    #[serde(flatten)]
    block: Option<TraceBlock>,
    opened: bool,
    bytes_read: u64,
    #[serde(rename = "us", with = "microseconds")]
    ns: u64,
}

/// A [`TracePlace`] without its path, which a server's client need not know.
#[derive(Serialize, Deserialize)]
#[serde(tag = "where", rename_all = "snake_case")]
enum PlaceFields {
    Memtable,
    Immutable { immutable: usize },
    Table { level: Level, number: FileNumber },
    Level { level: Level, tables: usize },
}

impl From<TraceStep> for StepFields {
    fn from(step: TraceStep) -> StepFields {
        let TraceStep { place, outcome, block, bytes_read, was_opened, ns } = step;
        let place = match place {
            TracePlace::Memtable => PlaceFields::Memtable,
            TracePlace::Immutable(immutable) => PlaceFields::Immutable { immutable },
            TracePlace::Table { level, number, .. } => PlaceFields::Table { level, number },
            TracePlace::Level(level, tables) => PlaceFields::Level { level, tables },
        };
        StepFields { place, outcome, block, opened: was_opened, bytes_read, ns }
    }
}

impl From<StepFields> for TraceStep {
    /// The path of an SSTable becomes relative to the store's directory.
    fn from(fields: StepFields) -> TraceStep {
        let StepFields { place, outcome, block, opened, bytes_read, ns } = fields;
        let place = match place {
            PlaceFields::Memtable => TracePlace::Memtable,
            PlaceFields::Immutable { immutable } => TracePlace::Immutable(immutable),
            PlaceFields::Table { level, number } => {
                TracePlace::Table { level, number, path: filename::table(number).into() }
            }
            PlaceFields::Level { level, tables } => TracePlace::Level(level, tables),
        };
        TraceStep { place, outcome, block, bytes_read, was_opened: opened, ns }
    }
}

/// Writes nanoseconds as microseconds with a fraction, and reads them back.
pub(super) mod microseconds {
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(ns: &u64, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_f64(*ns as f64 / 1000.0)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<u64, D::Error> {
        f64::deserialize(input).map(|us| (us * 1000.0).round() as u64)
    }
}
