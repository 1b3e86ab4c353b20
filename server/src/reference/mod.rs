//! Generates the reference of errors and log events. Only this crate sees all their declarations.

mod errors;
mod events;

/// Replaces each `{{name}}` by its text.
fn fill(template: &str, parts: &[(&str, String)]) -> String {
    parts.iter().fold(template.to_owned(), |page, (name, text)| {
        let place = format!("{{{{{name}}}}}");
        assert!(page.contains(&place), "add {place} to its template in server/src/reference");
        page.replace(&place, text.trim_end())
    })
}

fn code_span(text: &str) -> String {
    format!("`{text}`")
}
