//! `flurmlua`: runs a site's Lua code in a process isolated from the controller.

mod lua;

use std::process::ExitCode;

use flurm_bin::logging::escaped;

const HELP: &str = "Usage: flurmlua FILE FUNCTION [ARGUMENT...] [-- NAME=VALUE...]
       flurmlua --check FILE
       flurmlua --job-submit FILE
       flurmlua --site-factor
Calls a function of a Lua file with the arguments and, last, a table of the named values.
--check compiles the file without running it and prints the Lua version that would run it.
--job-submit serves a controller's job_submit/lua requests on stdin.
--site-factor serves its site_factor/lua requests, which include the script.";

fn main() -> ExitCode {
    let words = std::env::args_os().skip(1);
    let words: Vec<String> =
        words.map(|word| flurm_wire::text::from_bytes(word.as_encoded_bytes())).collect();
    let outcome = match &words[..] {
        [option, file] if option == "--check" => {
            lua::Engine::for_script(file).map(|engine| println!("{engine}"))
        }
        [option, file] if option == "--job-submit" => lua::serve_job_submit(file),
        [option] if option == "--site-factor" => lua::serve_site_factor(),
        [file, function, arguments @ ..] if !file.starts_with("--") => {
            return lua::call(file, function, arguments);
        }
        _ => {
            eprintln!("{HELP}");
            return ExitCode::from(2);
        }
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{}", escaped(&error));
            ExitCode::FAILURE
        }
    }
}
