//! Links against the RocksDB installation that `ROCKSDB_PREFIX` names.

fn main() {
    println!("cargo::rerun-if-env-changed=ROCKSDB_PREFIX");
    if let Ok(prefix) = std::env::var("ROCKSDB_PREFIX") {
        println!("cargo::rustc-link-search={prefix}/lib");
        println!("cargo::rustc-link-arg=-Wl,-rpath,{prefix}/lib");
    }
}
