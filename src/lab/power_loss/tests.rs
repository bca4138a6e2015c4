//! Tests of the models and the search, on records that are written by hand.
