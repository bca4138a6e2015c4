//! Repeats a recorded failure, with the campaign that found it.

use super::artifact::{Artifact, FaultScenario};
use super::{damage, faults, metamorphic, mixed, power, repair};
use crate::lab::model::oracle::{Violation, catch_panic};

impl Artifact {
    /// Runs the recorded scenario again.
    ///
    /// # Errors
    /// The violation, if it still occurs.
    pub fn replay(&self) -> Result<(), Violation> {
        let setup = &self.setup;
        match &self.cause {
            FaultScenario::Power { crashes } => {
                power::crash_once(setup, crashes).map_err(|now| now.broken)
            }
            FaultScenario::Faults { fault } => {
                catch_panic(|| faults::run(setup, fault), |it| it).map(drop)
            }
            FaultScenario::Corruption { case } => damage::run(setup, *case),
            FaultScenario::Repair { case } => repair::run(setup, *case),
            FaultScenario::Metamorphic { variant } => metamorphic::run(setup, *variant).map(drop),
            FaultScenario::Mixed {} => mixed::again(setup).map_err(|now| now.broken),
        }
    }
}
