//! Parses the guides and compares their output, for the suites that run them.

pub mod compare;
pub mod markdown;

use anyhow::{Result, ensure};

use markdown::Block;

/// Returns the block as a shell script. A block in another language is saved to the file that its first line
/// names, and then run with the command given there.
pub fn script(block: &Block) -> Result<String> {
    if block.language == "sh" {
        return Ok(block.typed());
    }
    ensure!(
        matches!(block.language.as_str(), "python" | "java" | "js" | "go" | "c" | "properties" | "yaml"),
        "a block of '{}' is not run: mark it, with a reason",
        block.language
    );
    let (file, command) = block.file()?;
    Ok(format!(
        "cat >{file} <<'END OF BLOCK'\n{}END OF BLOCK\n{}\n",
        block.typed(),
        command.unwrap_or_default()
    ))
}
