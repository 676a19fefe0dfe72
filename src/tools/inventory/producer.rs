//! Reads the settings of a producer. [`spring`](crate::spring) says which of Spring Boot's apply.

use std::path::Path;

use faultline_config::Scope;
use faultline_scenario::settings::{self, Entry, Refusal, is_among, matters};

use crate::Known;
use crate::draft::Draft;
use crate::spring::{FRAMEWORKS, IMPORTS, ONE_FILE, Project};

impl Draft {
    pub fn producer(&mut self, text: &str) -> Result<(), Refusal> {
        let scope = Scope::Producer;
        let project = Project::read(Path::new(&self.place), text)?;
        let entries = project.applied()?;
        if settings::check_scope(scope, &entries).is_err() {
            let message = format!(
                "expected the settings of a {scope}, as Java, librdkafka or Spring Boot name them"
            );
            return Err(Refusal::new(
                entries[0].line,
                format!("{message}. {}", settings::FRAMEWORK_HINT),
            ));
        }
        if let Some(names) = project.assumed_profiles() {
            self.note(format!("the active profile is assumed to be {names}, as the file says."));
        }
        for reason in project.doubts(&entries) {
            self.doubt(reason);
        }
        if entries.iter().any(|it| is_among(IMPORTS, &it.key)) {
            self.doubt(format!("`spring.config.import` may change the producer. {ONE_FILE}"));
        }
        if let Some(Entry { line, .. }) = entries.iter().find(|it| is_among(FRAMEWORKS, &it.key)) {
            self.doubt(format!(
                "line {line} is for a framework that has its own settings and defaults for \
                 producers. {}.",
                settings::FRAMEWORK_HINT
            ));
        }
        let (config, unread) = self.sort(scope, entries)?;
        self.inventory.unread_of_producer =
            if project.is_spring() { project.compared(self.sorter.acks.as_ref()) } else { unread };
        if let Some(key) = self.sorter.defaulted.iter().find(|key| matters(key)) {
            self.doubt(format!("`{key}` is a placeholder, whose default is assumed. Fill it in."));
        }
        if let Some(client) = self.sorter.client.filter(|_| self.inventory.client.is_none()) {
            self.inventory.client = Some(Known::assumed(client.name.to_owned()));
        }
        if let Some((line, key)) = &self.sorter.acks {
            let key = if key == "acks" { String::new() } else { format!(", {key}") };
            self.inventory.acks_place = Some(format!("{} (line {line}{key})", self.place));
        }
        self.inventory.producer = Known::read(config);
        Ok(())
    }
}
