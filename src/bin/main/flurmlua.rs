//! `flurmlua`: runs a site's Lua code in a process isolated from the controller.

mod lua;

use std::process::ExitCode;

use flurm_bin::logging::escaped;
use flurm_bin::{startup, usage};

fn main() -> ExitCode {
    let words = std::env::args_os().skip(1);
    let words: Vec<String> =
        words.map(|word| flurm_wire::text::from_bytes(word.as_encoded_bytes())).collect();
    let outcome = match &words[..] {
        [option, file] if option == "--check" => lua::Engine::for_script(file)
            .map(|engine| println!("{engine}"))
            .map_err(|error| error.to_string()),
        [option, file] if option == "--job-submit" => {
            lua::serve_job_submit(file).map_err(|error| error.to_string())
        }
        [option] if option == "--site-factor" => {
            lua::serve_site_factor().map_err(|error| error.to_string())
        }
        [option] if option == "-h" || option == "--help" => {
            println!("{}", usage::help(usage::flurmlua()));
            Ok(())
        }
        [option] if option == "-V" || option == "--version" => {
            println!("{}", startup::VERSION);
            Ok(())
        }
        [file, function, arguments @ ..] if !file.starts_with("--") => {
            return lua::call(file, function, arguments);
        }
        _ => {
            eprintln!("{}", usage::help(usage::flurmlua()));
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
