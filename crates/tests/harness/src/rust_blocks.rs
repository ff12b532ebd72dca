//! Turns the Rust code blocks of a Markdown page into programs.

/// Extracts a page's programs as rustdoc does: hidden lines are included, and `main` is added if missing.
pub fn programs(page: &str) -> Vec<String> {
    let blocks =
        page.split("\n```rust").skip(1).filter_map(|rest| rest.split_once('\n')?.1.split("\n```").next());
    let program = |block: &str| {
        let lines: Vec<&str> = block.lines().map(|line| line.strip_prefix("# ").unwrap_or(line)).collect();
        match lines.join("\n") {
            text if text.contains("fn main(") => text,
            text => format!("fn main() -> impl std::process::Termination {{\n{text}\n}}"),
        }
    };
    blocks.map(program).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_block_of_rust_is_a_program() {
        let page =
            "# A\n```rust,no_run\nfn main() {}\n```\n```text\nno\n```\n```rust\none();\n# two();\n```\n";
        let wrapped = "fn main() -> impl std::process::Termination {\none();\ntwo();\n}";
        assert_eq!(programs(page), ["fn main() {}", wrapped]);
    }
}
