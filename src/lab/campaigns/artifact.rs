//! Artifacts: a failure in one JSON file, with everything needed to reproduce it.
//!
//! A campaign on the simulated disk is deterministic, so the test case and the fault scenario
//! reproduce its failure exactly. `beach-crash run` kills real processes, so its failures are not
//! replayed: they are rechecked in the directory that the kill left.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::power::Crash;
use crate::lab::model::history::TestCase;
use crate::lab::model::oracle::Violation;
use crate::vfs::fault::Fault;
use crate::vfs::sim::CrashPlan;

/// A failure of a campaign on the simulated disk.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Artifact {
    /// The history.
    pub setup: TestCase,
    /// The crash, fault or corruption that was injected.
    #[serde(flatten)]
    pub cause: FaultScenario,
    /// What was expected and found.
    #[serde(flatten)]
    pub broken: Violation,
}

/// The crash, fault or corruption that a campaign injects into a history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(tag = "kind", rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum FaultScenario {
    /// The power fails or the process is killed.
    Power {
        /// The crashes, in order. The first happens during the history, and each later crash during
        /// recovery from the previous crash. Empty if the history failed without a crash, or if the
        /// crash point is unknown.
        crashes: Vec<Crash>,
    },
    /// The file system fails.
    Faults {
        /// The fault to inject.
        fault: Fault,
    },
    /// A file is corrupted.
    #[serde(rename = "damage")]
    #[strum(serialize = "damage")]
    Corruption {
        /// The number of the corruption case.
        case: u64,
    },
    /// Files are corrupted, and the store is repaired.
    Repair {
        /// The number of the corruption case.
        case: u64,
    },
    /// The store runs with other options.
    Metamorphic {
        /// The number of the variant.
        variant: u64,
    },
    /// Nothing is injected beyond the history's own steps.
    Mixed {},
}

impl FaultScenario {
    /// The campaign's name.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.into()
    }

    /// Builds the artifact for a violation found in this scenario.
    #[must_use]
    pub fn failed(self, setup: &TestCase, broken: Violation) -> Box<Artifact> {
        Box::new(Artifact { setup: setup.clone(), cause: self, broken })
    }
}

/// Formats as `power lost at operation 17 (data Prefix, names KeepAll)`.
impl fmt::Display for FaultScenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FaultScenario::Power { crashes } if crashes.is_empty() => f.write_str("no crash"),
            FaultScenario::Power { crashes } => {
                for (index, Crash { op, plan }) in crashes.iter().enumerate() {
                    f.write_str(if index == 0 { "" } else { ", then during recovery, " })?;
                    match plan {
                        Some(CrashPlan { data, dir, .. }) => write!(
                            f,
                            "power lost at operation {op} (data {data:?}, names {dir:?})"
                        )?,
                        None => write!(f, "killed at operation {op}")?,
                    }
                }
                Ok(())
            }
            FaultScenario::Faults { fault: Fault { op, path_contains, after, times, error } } => {
                let path = if path_contains.is_empty() { "any file" } else { path_contains };
                write!(f, "{error:?} {times:?} at {op:?} of {path}, after {after} such calls")
            }
            FaultScenario::Corruption { case } => write!(f, "damage {case}"),
            FaultScenario::Repair { case } => write!(f, "repair {case}"),
            FaultScenario::Metamorphic { variant } => write!(f, "variant {variant}"),
            FaultScenario::Mixed {} => f.write_str("everything mixed"),
        }
    }
}

impl Artifact {
    /// The artifact as JSON.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let Violation { expected, found } = &self.broken;
        let mut json = json!({
            "t": "artifact",
            "version": 1,
            "kind": self.cause.name(),
            "setup": self.setup,
            "expected": expected,
            "found": found,
        });
        if let Value::Object(fields) = &mut json
            && let Value::Object(scenario) = json!(self.cause)
        {
            fields.extend(scenario);
        }
        json
    }

    /// Parses the output of [`Artifact::to_json`].
    ///
    /// # Errors
    /// A description of why the value is not a valid artifact.
    pub fn from_json(value: &Value) -> Result<Artifact, String> {
        match value["kind"].as_str() {
            Some("power" | "faults" | "damage" | "repair" | "metamorphic" | "mixed") => {
                Artifact::deserialize(value).map_err(|error| error.to_string())
            }
            other => {
                Err(format!("not an artifact of a simulated-disk campaign: its kind is {other:?}"))
            }
        }
    }

    /// Returns the source code of a test that fails until the violation is fixed.
    #[must_use]
    pub fn regression_test(&self) -> String {
        format!(
            "/// {}: expected {}.\n#[test]\nfn regression() {{\n    let artifact = r##\"{}\"##;\n    \
             let json = serde_json::from_str(artifact).expect(\"JSON\");\n    \
             let artifact = beachdb::lab::campaigns::artifact::Artifact::from_json(&json).expect(\"an artifact\");\n    \
             assert_eq!(artifact.replay(), Ok(()));\n}}\n",
            self.cause,
            self.broken.expected,
            self.to_json(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lab::campaigns::faults;

    fn artifact(cause: FaultScenario) -> Artifact {
        Artifact { setup: TestCase::seeded(3), cause, broken: Violation::new("this", "that") }
    }

    /// Every crash plan and every kind of fault survives a round trip through JSON.
    #[test]
    fn an_artifact_round_trips_through_json() {
        let crashes = CrashPlan::all(9).map(|plan| Crash { op: 4, plan: Some(plan) });
        let crashes = crashes.chain([Crash { op: 7, plan: None }]).collect();
        let mut causes = vec![
            FaultScenario::Power { crashes },
            FaultScenario::Corruption { case: 8 },
            FaultScenario::Repair { case: 9 },
            FaultScenario::Metamorphic { variant: 3 },
            FaultScenario::Mixed {},
        ];
        for (op, path) in faults::PLACES {
            for (times, error) in faults::WAYS {
                let path_contains = (*path).to_owned();
                let fault = Fault { op: *op, path_contains, after: 2, times, error };
                causes.push(FaultScenario::Faults { fault });
            }
        }

        for cause in causes {
            let before = artifact(cause);
            assert_eq!(Artifact::from_json(&before.to_json()), Ok(before.clone()));
            assert!(before.regression_test().contains("\"t\":\"artifact\""));
        }
        assert!(Artifact::from_json(&json!({"kind": "run"})).is_err());
    }

    /// Replaying a scenario on a correct engine succeeds.
    #[test]
    fn a_replay_without_a_violation_succeeds() {
        let plan = Some(CrashPlan::LOSE_ALL);
        let crashes = vec![Crash { op: 12, plan }, Crash { op: 3, plan }];
        assert_eq!(artifact(FaultScenario::Power { crashes }).replay(), Ok(()));
        assert_eq!(artifact(FaultScenario::Metamorphic { variant: 5 }).replay(), Ok(()));
    }
}
