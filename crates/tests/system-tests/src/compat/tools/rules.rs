//! Sorts the output of `kafka-acls`. Apache's tool keeps resources and ACLs in hash maps keyed by Java enums,
//! whose order varies between JVM runs. Each ACL stays under its resource, and no text is changed.

/// The lines with the rules of each resource sorted, and the resources that follow each other.
pub fn sorted(mut lines: Vec<String>) -> Vec<String> {
    for rules in lines.chunk_by_mut(|one, next| rule(one).is_some() && rule(next).is_some()) {
        // The first rule of a list may be indented further than the others.
        let mut texts: Vec<String> = rules.iter().filter_map(|line| rule(line)).map(str::to_owned).collect();
        texts.sort();
        for (line, text) in rules.iter_mut().zip(texts) {
            line.truncate(line.len() - line.trim_start().len());
            line.push_str(&text);
        }
    }
    let mut blocks: Vec<Vec<String>> = Vec::new();
    for line in lines {
        match blocks.last_mut() {
            Some(block) if is_resource(block) && (line.is_empty() || rule(&line).is_some()) => {
                block.push(line)
            }
            _ => blocks.push(vec![line]),
        }
    }
    for resources in blocks.chunk_by_mut(|one, next| is_resource(one) && is_resource(next)) {
        resources.sort();
    }
    blocks.concat()
}

fn rule(line: &str) -> Option<&str> {
    Some(line.trim_start()).filter(|text| text.starts_with("(principal="))
}

fn is_resource(block: &[String]) -> bool {
    const HEADS: [&str; 3] = ["Current ACLs for resource ", "Adding ACLs for resource ", "Acl (pattern="];
    HEADS.iter().any(|head| block[0].starts_with(head))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(resources: [(&str, [&str; 2]); 2]) -> Vec<String> {
        let block = |(name, [one, other]): (&str, [&str; 2])| {
            format!("Adding ACLs for resource {name}\n \t(principal={one})\n\t(principal={other})\n\n")
        };
        resources.map(block).concat().lines().map(str::to_owned).collect()
    }

    #[test]
    fn order_is_ignored_but_acls_stay_with_their_resource() {
        let plain = listed([("a", ["1", "2"]), ("b", ["3", "4"])]);
        assert_eq!(sorted(listed([("b", ["4", "3"]), ("a", ["2", "1"])])), plain);
        assert_ne!(sorted(listed([("a", ["1", "3"]), ("b", ["2", "4"])])), plain);
    }
}
