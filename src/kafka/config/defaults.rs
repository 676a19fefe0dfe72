//! Reads `client_defaults.txt`, which has a column for each client library other than Java's.

const TABLE: &str = include_str!("client_defaults.txt");

/// Returns the role, Java's key and the value of each default of a library. Java's are those of
/// the catalogue, so it has none here.
pub(super) fn of(library: &str) -> Vec<(&'static str, &'static str, String)> {
    let lines = TABLE.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut rows = lines.map(|line| Vec::from_iter(line.split_whitespace()));
    let headings = rows.next().expect("the table has headings");
    let heading = library.replace(' ', "-");
    let Some(column) = headings.iter().position(|other| *other == heading) else {
        return Vec::new();
    };

    let mut defaults = Vec::new();
    for row in rows {
        assert_eq!(row.len(), headings.len(), "{} needs a cell for each library", row[0]);
        let (role, key) = row[0].split_once('.').expect("a key begins with its role");
        defaults.push((role, key, row[column].replace("never", &i32::MAX.to_string())));
    }
    defaults
}

#[cfg(test)]
mod tests {
    use crate::{ClientProfile, Kind, Scope, modelled};

    #[test]
    fn no_library_inherits_a_default_from_java() {
        for library in ClientProfile::all().iter().filter(|library| !library.is_java()) {
            for scope in [Scope::Producer, Scope::Consumer] {
                // A text names something, and is empty in every library.
                let keys = modelled(scope).into_iter().filter(|key| key.kind != Kind::Text);
                let role = scope.to_string();
                let stated = library.defaults(&role).map(|(key, _)| key);
                assert_eq!(
                    Vec::from_iter(stated),
                    Vec::from_iter(keys.map(|key| key.name)),
                    "{library:?}"
                );
            }
        }
    }
}
