//! Fuzzes the import of OpenAPI documents, also into an edited file.

use std::io::ErrorKind;
use std::path::Path;

use tollgate_config::Report;
use tollgate_openapi::{File, Imported, Options};

/// Separates the document from the file to import into.
const SEPARATOR: &[u8] = b"\n=====\n";

/// Panics if an import opens a route without listing it, writes a control character, differs when
/// it is repeated, or loses a limit.
pub fn openapi(data: &[u8]) {
    let at = data.windows(SEPARATOR.len()).position(|window| window == SEPARATOR);
    let (document, edited) = match at {
        Some(at) => (&data[..at], &data[at + SEPARATOR.len()..]),
        None => (data, &[][..]),
    };
    let first = match import(document, b"") {
        Ok(first) => first,
        Err(report) => return assert_printable(&report.to_string()),
    };
    assert_printable(&first.routes);
    assert_printable(&first.main_sections);
    assert!(first.unsecured.iter().all(|route| route.auth.as_deref() == Some("deny")));
    assert!(!first.routes.contains("\n    auth: none\n"), "{}", first.routes);
    let allows_missing = first.main_sections.contains(", allow_missing: true}\n");
    assert!(!allows_missing || !first.open.is_empty(), "an open route is not listed");

    let limited = first.routes.replace("\n    auth: ", "\n    limits: [own]\n    auth: ");
    let again = import(document, limited.as_bytes()).map(|again| again.routes);
    assert!(again.as_ref().is_ok_and(|it| *it == limited) || limited.len() > 4 << 20, "{again:?}");

    match import(document, edited) {
        Ok(merged) => {
            let again = import(document, merged.routes.as_bytes()).map(|again| again.routes);
            assert_eq!(again, Ok(merged.routes), "a second import changes the file");
        }
        Err(report) => assert_printable(&report.to_string()),
    }
}

fn import(document: &[u8], into: &[u8]) -> Result<Imported, Report> {
    let document = File { name: "openapi.yaml", bytes: document };
    let into = Some(File { name: "api.yaml", bytes: into });
    let no_file = |_: &Path| Err(ErrorKind::NotFound.into());
    tollgate_openapi::import(document, into, &Options::default(), &no_file)
}

fn assert_printable(text: &str) {
    assert!(!text.contains(|it: char| it.is_control() && it != '\n'), "{text:?}");
}
