//! gres.conf: the generic resources (GRES) and devices of each node (gres.conf(5)).

use flurm_base::{Hostlist, count};

use crate::diagnostic::{Diagnostic, Report};
use crate::keys::table;
use crate::syntax::fields::Fields;
use crate::syntax::source::{self, Loader, LocatedValue, Record};

/// Maximum number of devices per line.
const DEVICES_MAX: usize = 1024;

/// A line of gres.conf.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GresLine {
    /// `NodeName`, expanded; `None` applies to all nodes.
    pub nodes: Option<Vec<String>>,
    /// `Name`.
    pub name: String,
    /// `Type`.
    pub kind: Option<String>,
    /// `File`, expanded.
    pub files: Vec<String>,
    /// `Count`; defaults to the number of files.
    pub count: u64,
    /// `Cores`: the core affinity, such as `0-3,8`.
    pub cores: Option<String>,
    /// `Links`: number of links to each device of the same GRES, such as `-1,2,0`.
    pub links: Option<String>,
    /// `Flags`.
    pub flags: Vec<String>,
}

impl GresLine {
    /// Whether a flag is among `Flags`.
    pub fn has(&self, flag: &str) -> bool {
        self.flags.iter().any(|one| one.eq_ignore_ascii_case(flag))
    }
}

/// `AutoDetect`: the GPU detection mechanism.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Detect {
    /// No detection.
    #[default]
    Off,
    /// NVIDIA's management library.
    Nvml,
    /// The NVIDIA driver's files in `/proc`.
    Nvidia,
    /// The AMD driver's files in `/sys`.
    Rsmi,
}

/// `AutoDetect=full`.
const FULL: &[Detect] = &[Detect::Nvml, Detect::Nvidia, Detect::Rsmi];

/// The contents of gres.conf.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GresConf {
    /// Lines in file order.
    pub lines: Vec<GresLine>,
    /// `AutoDetect` settings with their nodes; the last match wins.
    detect: Vec<(Option<Vec<String>>, &'static [Detect])>,
    /// Warnings.
    pub warnings: Vec<Diagnostic>,
}

impl GresConf {
    /// Reads gres.conf at `path`.
    pub fn parse(load: Loader<'_>, path: &str) -> Result<Self, Vec<Diagnostic>> {
        let mut report = Report::default();
        let source = source::read(table::GRES, load, path, &mut report);
        let mut detect = Vec::new();
        detect.extend(source.last("AutoDetect").map(|written| (None, detect_of(written))));
        for record in source.records.iter().filter(|record| record.key == "NodeName") {
            let Some(written) = record.fields.get("AutoDetect") else { continue };
            let nodes = expanded(&record.name, "NodeName", record, &mut report);
            detect.extend(nodes.map(|nodes| (Some(nodes), detect_of(written))));
        }
        let lines = source.records.iter().filter_map(|record| line(record, &mut report)).collect();
        let warnings = report.into_result()?;
        Ok(Self { lines, detect, warnings })
    }

    /// Returns the `AutoDetect` setting of a node; for `full`, its first mechanism.
    pub fn detect_on(&self, node: &str) -> Detect {
        self.detectors_on(node, false).first().copied().unwrap_or_default()
    }

    /// Returns the mechanisms that a node tries until one finds a GPU. A dynamic node tries all,
    /// unless the file has `AutoDetect` or GPUs for it.
    pub fn detectors_on(&self, node: &str, is_dynamic: bool) -> &'static [Detect] {
        let about = |nodes: &Option<Vec<String>>| {
            nodes.as_ref().is_none_or(|nodes| nodes.iter().any(|name| name == node))
        };
        let last = self.detect.iter().rev().find(|(nodes, _)| about(nodes));
        let is_undescribed = is_dynamic && self.of_node(node).all(|line| line.name != "gpu");
        last.map_or(if is_undescribed { FULL } else { &[] }, |(_, detect)| *detect)
    }

    /// Returns the lines that apply to a node.
    pub fn of_node(&self, node: &str) -> impl Iterator<Item = &GresLine> {
        let about = move |line: &&GresLine| {
            line.nodes.as_ref().is_none_or(|nodes| nodes.iter().any(|name| name == node))
        };
        self.lines.iter().filter(about)
    }
}

fn detect_of(written: &LocatedValue) -> &'static [Detect] {
    let text = written.value.text.to_ascii_lowercase();
    match text.as_str() {
        "full" => FULL,
        "nvml" => &[Detect::Nvml],
        "nvidia" => &[Detect::Nvidia],
        "rsmi" => &[Detect::Rsmi],
        _ => &[],
    }
}

fn line(record: &Record, report: &mut Report) -> Option<GresLine> {
    let none = std::collections::BTreeMap::new();
    let fields = Fields::new(record, &none);
    let by_node = record.key == "NodeName";
    let name = if by_node { fields.some_text("Name") } else { Some(record.name.clone()) };
    let Some(name) = name.filter(|name| !name.is_empty()) else {
        // A line may set only `AutoDetect` for some nodes.
        if fields.get("AutoDetect").is_none() {
            report.error(&record.place, Some("Name"), "is missing");
        }
        return None;
    };
    let nodes = match by_node {
        true => Some(expanded(&record.name, "NodeName", record, report)?),
        false => None,
    };
    let is_set = |key: &&str| fields.get(key).is_some();
    let key = ["MultipleFiles", "File", "Files"].into_iter().find(is_set).unwrap_or("File");
    let files = match fields.some_text(key) {
        Some(text) => expanded(&text, key, record, report)?,
        None => Vec::new(),
    };
    let several = key == "MultipleFiles";
    let count = match (fields.text("Count").map(count::parse), files.len()) {
        (Some(None), _) => {
            let text =
                format!("{:?} is not a valid count", fields.text("Count").unwrap_or_default());
            report.error(fields.place("Count"), Some("Count"), text);
            return None;
        }
        (Some(Some(count)), _) => count,
        (None, 0) => 1,
        (None, _) if several => 1,
        (None, files) => files as u64,
    };
    // Shared GRES have several units per device.
    let is_shared = ["mps", "shard"].contains(&name.as_str());
    if !several && !is_shared && !files.is_empty() && count != files.len() as u64 {
        let text = format!("is {count}, but {} files are named", files.len());
        report.error(fields.place("Count"), Some("Count"), text);
        return None;
    }
    Some(GresLine {
        nodes,
        name,
        kind: fields.some_text("Type"),
        files,
        count,
        cores: fields.some_text("Cores").or_else(|| fields.some_text("CPUs")),
        links: fields.some_text("Links").or_else(|| fields.some_text("Link")),
        flags: fields.list("Flags"),
    })
}

fn expanded(text: &str, key: &str, record: &Record, report: &mut Report) -> Option<Vec<String>> {
    match Hostlist::parse(text) {
        Ok(list) if list.len() <= DEVICES_MAX || key == "NodeName" => Some(list.iter().collect()),
        Ok(list) => {
            let wrong = format!("lists {} devices; the maximum is {DEVICES_MAX}", list.len());
            report.error(&record.place, Some(key), wrong);
            None
        }
        Err(error) => {
            report.error(&record.place, Some(key), error.to_string());
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<GresConf, Vec<Diagnostic>> {
        GresConf::parse(&|_| Ok(text.to_owned()), "/etc/slurm/gres.conf")
    }

    #[test]
    fn lines_are_for_all_nodes_or_for_some() {
        let conf = parse(
            "NodeName=n[1-2] Name=gpu Type=tesla File=/dev/nvidia[0-1]\n\
             Name=craynet Count=3 # counted only\nName=shm Count=2K\n",
        )
        .unwrap();
        let of = |node: &str| -> Vec<(&str, u64, usize)> {
            let lines = conf.of_node(node);
            let short = lines.map(|line| (line.name.as_str(), line.count, line.files.len()));
            short.collect()
        };
        assert_eq!(of("n2"), [("gpu", 2, 2), ("craynet", 3, 0), ("shm", 2048, 0)]);
        assert_eq!(of("n3"), [("craynet", 3, 0), ("shm", 2048, 0)]);
        assert_eq!(conf.lines[0].files, ["/dev/nvidia0", "/dev/nvidia1"]);
        assert_eq!(conf.lines[0].kind.as_deref(), Some("tesla"));
    }

    #[test]
    fn invalid_lines_are_rejected_with_a_location() {
        let message = |text: &str| parse(text).unwrap_err()[0].to_string();
        assert!(message("Name=gpu File=/dev/nvidia[0-1] Count=3").contains("2 files are named"));
        assert!(
            message("Name=gpu Count=many").contains("gres.conf:1:"),
            "{}",
            message("Name=gpu Count=many")
        );
        assert!(message("NodeName=n1 Type=tesla").contains("Name"));
        assert!(message("Name=gpu Colour=blue").contains("Colour"));
    }

    #[test]
    fn autodetect_can_be_set_per_node() {
        let conf = parse("AutoDetect=nvml\nNodeName=n[2-3] AutoDetect=RSMI\n").unwrap();
        let found = ["n1", "n2"].map(|node| conf.detect_on(node));
        assert_eq!((found, conf.warnings.len()), ([Detect::Nvml, Detect::Rsmi], 0));
        assert!(parse("AutoDetect=oneapi\n").unwrap_err()[0].message.contains("is refused"));
        let other = parse("Name=gpu File=/dev/x0 Cores=0-3 Links=-1\n").unwrap();
        assert_eq!(other.lines[0].cores.as_deref(), Some("0-3"));
        assert_eq!(parse("AutoDetect=off\n").unwrap().detect_on("n1"), Detect::Off);
    }

    #[test]
    fn old_key_names_work() {
        let conf = parse("Name=gpu Files=/dev/x[0-1] CPUs=0-3 Link=-1,0").unwrap();
        let new = parse("Name=gpu File=/dev/x[0-1] Cores=0-3 Links=-1,0").unwrap();
        assert_eq!(conf, new);
    }

    #[test]
    fn a_device_may_be_shared_by_many() {
        let conf = parse("Name=shard Count=8 File=/dev/x[0-1]\nName=mps Count=200\n").unwrap();
        assert_eq!((conf.lines[0].count, conf.lines[0].files.len()), (8, 2));
    }

    #[test]
    fn a_dynamic_node_detects_the_gpus_that_no_line_describes() {
        let detectors = |text| parse(text).unwrap().detectors_on("n1", true);
        assert_eq!([detectors(""), detectors("AutoDetect=full")], [FULL, FULL]);
        assert_eq!([detectors("AutoDetect=off"), detectors("Name=gpu File=/dev/x")], [[], []]);
    }
}
