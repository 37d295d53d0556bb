//! A pod that writes records all the time, and the check that none of the acknowledged ones is missing.

use std::collections::BTreeSet;

use super::pod::execute;
use super::shell::{ensure, reach, refused, shell_with};
use crate::step::XtaskError;

/// Returns when the first records are acknowledged.
pub fn start() -> Result<(), XtaskError> {
    shell_with(
        r#"kubectl apply -f - <<<"$1""#,
        &[include_str!("client.yaml")],
    )?;
    reach(|| execute("client", "test -s /out/acknowledged"))?;
    refused(
        execute("client", "chiplog topics --create --topic other"),
        "uthoriz",
    )
}

/// Stops the writes. They must all have succeeded, and each record must be read once.
pub fn verify() -> Result<(), XtaskError> {
    reach(|| execute("client", "touch /out/stop; test -e /out/stopped"))?;
    let acknowledged = execute("client", "cat /out/acknowledged")?;
    let consume = "chiplog console-consumer --topic orders --group readers --from-beginning --timeout-ms 30000 \
                   --property print.key=true --property print.value=false";
    let read = execute("client", consume)?;
    let distinct = BTreeSet::from_iter(read.lines());
    let lost = acknowledged
        .lines()
        .filter(|it| !distinct.contains(it))
        .count();
    let repeated = read.lines().count() - distinct.len();
    let failed = execute("client", "touch /out/failed; cat /out/failed")?
        .lines()
        .count();
    let result = format!(
        "{} records acknowledged, {lost} lost, {repeated} repeated; {failed} producers failed",
        acknowledged.lines().count()
    );
    println!("{result}");
    ensure(lost + repeated + failed == 0, result)
}
