//! `flurm doctor`: checks this host, and its view of the cluster's daemons. It changes nothing.

mod cgroups;
mod clocks;
mod directories;
mod keys;
mod limits;
mod names;
pub(in crate::cli) mod pmix;
mod ports;
mod report;
mod site;
mod survey;

use std::path::Path;
use std::process::ExitCode;

use self::report::{Check, Report};
use self::site::Site;
use self::survey::Survey;
use super::error::SetupError;

/// Prints the findings, and fails if one is a failure.
pub(in crate::cli) fn run(conf: &Path, json: bool) -> Result<ExitCode, SetupError> {
    let report = super::block_on(async { Ok::<_, SetupError>(examine(conf).await) })?;
    match json {
        true => println!("{:#}", report.json()),
        false => print!("{}", report.text()),
    }
    Ok(if report.has_failures() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

async fn examine(conf: &Path) -> Report {
    let mut report = Report::default();
    let site = match Site::load(conf).await {
        Ok(site) => site,
        Err(errors) => {
            let remedy = "correct the file, select another with --conf, or run `flurm init`";
            report.about(Check::Configuration).fail(errors.to_string(), remedy);
            return report;
        }
    };
    site.check(&mut report.about(Check::Configuration));
    let can_sign = keys::check_local(&site, &mut report.about(Check::Keys)).await;
    let survey = Survey::take(&site, can_sign).await;
    survey.check_files(&site, &mut report.about(Check::Configuration));
    keys::check_peers(&site, &survey, &mut report.about(Check::Keys));
    clocks::check(&site, &survey, &mut report.about(Check::Clocks));
    ports::check(&site, &survey, &mut report.about(Check::Ports));
    survey.check_cluster(&mut report.about(Check::Cluster));
    names::check(&site, &mut report.about(Check::Names));
    cgroups::check(&site, &mut report.about(Check::Cgroups));
    limits::check(&site, &mut report.about(Check::Limits));
    pmix::check(&site, &mut report.about(Check::Pmix));
    directories::check(&site, &mut report.about(Check::Directories));
    report
}
