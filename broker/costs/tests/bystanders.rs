//! Work costs the same beside thousands of tenants that it does not name.

#[test]
#[cfg_attr(not(instrumented), ignore = "needs the instrumentation of .ci/cargo")]
fn no_command_costs_more_beside_other_tenants() {
    let faults = broker_costs::command_faults();
    assert!(faults.is_empty(), "{faults:#?}");
}

#[tokio::test]
#[cfg_attr(not(instrumented), ignore = "needs the instrumentation of .ci/cargo")]
async fn no_admin_rpc_or_task_costs_more_beside_other_tenants() {
    let faults = broker_costs::service_faults().await;
    assert!(faults.is_empty(), "{faults:#?}");
}
