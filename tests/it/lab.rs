//! BeachDB's campaigns against itself, as `beach-crash` runs them.

mod campaigns;
mod mutants;
mod workers;
