#!/bin/sh
# Copies the tiny engine into a new Cargo project named `tiny`, in the current directory.
# An earlier copy stays as it is, with the changes that the learner has made.
set -e
[ ! -e tiny/src/engine.rs ] || exit 0
repo=$(cd "$(dirname "$0")/../.." && pwd)
mkdir tiny
cp -R "$repo/examples/tiny_lsm" tiny/src
cp "$repo/Cargo.lock" tiny
cat > tiny/Cargo.toml <<END
[package]
name = "tiny"
edition = "2024"

[dependencies]
beachdb = { path = '''$repo''', default-features = false }

[profile.dev]
debug = false
incremental = false

[workspace]
END
