use super::*;

/// Without these settings, a power failure could lose acknowledged writes, or damage the file.
#[test]
fn each_commit_reaches_the_disk() {
    let path = std::env::temp_dir().join(format!("quark-test-settings-{}.db", std::process::id()));
    let open = DatabaseFile::new(&path, "quark".into()).unwrap().open(Access::Write).unwrap();
    let OpenFile { connection, .. } = open.unwrap();
    let setting = |name| {
        connection.query_row(&format!("PRAGMA {name}"), (), |row| row.get::<_, rusqlite::types::Value>(0))
    };
    assert_eq!(setting("journal_mode").unwrap(), "wal".to_owned().into());
    assert_eq!(setting("synchronous").unwrap(), 2.into());
    assert_eq!(setting("fullfsync").unwrap(), 1.into());
    drop(connection);
    fs::remove_file(path).unwrap();
}
