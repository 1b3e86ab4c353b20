//! The MCP package for Python calls tools through the recipe, in every protocol version.

use std::process::Command;

use anyhow::ensure;
use serde_json::json;
use tollgate_tests::process::Process;
use tollgate_tests::python;

use super::recipes::{MCP, recipe};
use super::{Gateways, TIMEOUT, source};

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn client_cannot_call_denied_tool() -> anyhow::Result<()> {
    let name = "auth::bodies::mcp::client_cannot_call_denied_tool";
    let Some(python) = python::or_skip(name, "mcp") else { return Ok(()) };
    let start = |file, arguments: &[&str]| {
        Process::start(file, Command::new(&python).arg("-u").arg(source(file)).args(arguments))
    };
    let mut server = start("tools_server.py", &[])?;
    let upstream = server.wait_port(TIMEOUT).await?;
    let Some(all) = Gateways::start(name, upstream, &recipe(MCP)?).await? else { return Ok(()) };
    for (index, front) in all.fronts()?.into_iter().enumerate() {
        for (scope, deleted) in [("read", "refused"), ("read write", "deleted")] {
            let token =
                all.issuer.token(&format!("{index}{}", scope.len()), &json!({"scope": scope}))?;
            let mut client = start("tools_client.py", &[&format!("http://{front}/mcp"), &token])?;
            ensure!(client.wait_exit(TIMEOUT).await?.success(), "{}", client.log_tail());
            let lines = client.stdout().all();
            eprintln!("{name}: {scope}: {lines:?}");
            ensure!(
                lines.len() >= 5
                    && lines.iter().all(|it| it.ends_with(&format!(" found {deleted}")))
            );
            // The port, and a line for each call that has reached the tool.
            let reached = 1 + (index + usize::from(deleted == "deleted")) * lines.len();
            assert_eq!(server.stdout().all().len(), reached);
        }
    }
    Ok(())
}
