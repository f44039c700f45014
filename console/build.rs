//! Embeds every file of `templates/` in the crate.

fn main() {
    minijinja_embed::embed_templates!("templates", &[".html"]);
}
