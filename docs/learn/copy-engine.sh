#!/bin/sh
# Copies the tiny engine into a new Cargo project named `tiny`, in the current directory.
set -e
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
