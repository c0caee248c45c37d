use super::*;

const MOUNTS: &str = "22 1 254:1 / / rw,relatime - ext4 /dev/vda1 rw
30 22 0:26 / /mnt rw - nfs4 server:/export rw
31 30 0:27 / /mnt/local rw,relatime shared:1 - xfs /dev/vdb rw
32 22 0:28 / /my\\040data rw - virtiofs host rw
33 22 0:29 / /twice rw - ext4 /dev/vdc rw
34 33 0:30 / /twice rw - 9p host rw";

#[test]
fn files_on_shared_folders_are_refused() {
    for (folder, refused) in [
        ("/var/lib", None),
        ("/mnt", Some("nfs4")),
        ("/mnt/carts/a", Some("nfs4")),
        ("/mnt/local/a", None),
        ("/mnt/locally", Some("nfs4")),
        ("/my data", Some("virtiofs")),
        ("/twice", Some("9p")),
    ] {
        let problem = check_kind(kind_among(Path::new(folder), MOUNTS).unwrap()).err();
        let named = problem.as_ref().and_then(|text| text.split(" the type ").nth(1)?.split(',').next());
        assert_eq!(named, refused, "{folder}");
        assert!(problem.is_none_or(|text| text.contains("redis://")));
    }
    assert_eq!(kind_among(Path::new("/x"), ""), None);
}

#[test]
fn the_network_file_systems_of_macos_are_refused() {
    assert!(["smbfs", "afpfs", "nfs", "webdav"].iter().all(|kind| check_kind(kind).is_err()));
    assert_eq!(check_kind("apfs"), Ok(()));
    assert!(kind_of(&std::env::temp_dir()).is_some());
}
