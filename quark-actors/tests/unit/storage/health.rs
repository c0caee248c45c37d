use super::*;

#[tokio::test(start_paused = true)]
async fn the_latest_failure_is_reported_unless_writes_were_lost() {
    let health = StoreHealth::default();
    health.report("away");
    health.report("full");
    assert_eq!(health.problem().as_deref(), Some("full"));
    health.report_write();
    assert_eq!(health.problem().as_deref(), Some("full (writes have succeeded since)"));
    health.report_rollback();
    tokio::time::sleep(REPORTED_FOR / 2).await;
    health.report("slow");
    assert!(health.problem().unwrap().contains("lost writes"));
    tokio::time::sleep(REPORTED_FOR / 2).await;
    assert_eq!(health.problem().as_deref(), Some("slow"));
    tokio::time::sleep(REPORTED_FOR).await;
    assert_eq!(health.problem(), None);
}
