//! The guide's first program, which the tests of the command line run.

fn main() -> std::process::ExitCode {
    recipes::first_program::main()
}
