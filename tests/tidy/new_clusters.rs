//! Checks that the manual formats the first controllers of a cluster with the newest levels, which are not the default.

use crate::sources::{all, assert_none};

#[test]
fn commands_that_format_first_voters_name_the_release() {
    let mut faults = Vec::new();
    for document in all(".md") {
        let text = document.text.replace("\\\n", " ");
        for line in text
            .lines()
            .filter(|it| it.contains("chiplog storage format --config"))
        {
            // The levels come from the quorum that such a node joins.
            let joins = ["--no-initial-controllers", "--ignore-formatted"];
            if !line.contains("--release-version 4.3") && !joins.iter().any(|it| line.contains(it))
            {
                faults.push(format!(
                    "{}: add --release-version 4.3 to {line}",
                    document.path
                ));
            }
        }
    }
    assert_none("commands that format a new cluster", &faults);
}
