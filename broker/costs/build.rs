//! Turns on the hooks that the broker's sources have for this package.

fn main() {
    println!("cargo::rustc-cfg=count_steps");
}
