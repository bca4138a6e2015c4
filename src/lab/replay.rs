//! Repeats a recorded failure, with the campaign that found it.

use super::artifact::{Artifact, Trial};
use super::oracle::{Broken, guarded};
use super::{damage, faults, metamorphic, mixed, power, repair};

impl Artifact {
    /// Runs the recorded scenario again.
    ///
    /// # Errors
    /// The violation, if it still occurs.
    pub fn replay(&self) -> Result<(), Broken> {
        let setup = &self.setup;
        match &self.cause {
            Trial::Power { crashes } => power::crash_once(setup, crashes).map_err(|now| now.broken),
            Trial::Faults { fault } => guarded(|| faults::run(setup, fault), |it| it).map(drop),
            Trial::Damage { case } => damage::run(setup, *case),
            Trial::Repair { case } => repair::run(setup, *case),
            Trial::Metamorphic { variant } => metamorphic::run(setup, *variant).map(drop),
            Trial::Mixed {} => mixed::again(setup).map_err(|now| now.broken),
        }
    }
}
