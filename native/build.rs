fn main() {
    // `now`: a symbol that Node.js lacks fails the load, not a later call.
    // `nodelete`: the library stays mapped for its threads when a Node.js worker thread exits.
    println!("cargo::rustc-link-arg-cdylib=-Wl,-z,now,-z,nodelete");
}
