//! Refuses a target that is no Unix. A `compile_error!` would be lost among the unresolved imports.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var_os("CARGO_CFG_UNIX").is_none() {
        println!(
            "cargo::error=the log needs a Unix system, for flock and syncs of directories. \
             On Windows, build and run it in WSL (`wsl --install`)."
        );
    }
}
