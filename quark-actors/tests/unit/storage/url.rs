use super::*;

#[test]
fn all_forms_are_parsed_and_formatted() {
    for text in [
        "sqlite:carts.db",
        "sqlite:/var/lib/my carts.db",
        "memory://test",
        "postgresql://ann@localhost:5432/shop",
        "redis://localhost:6379/0",
        "redis://localhost?replicas=2",
        "rediss+sentinel://a:1,b:2/service/0?ca=/x/ca.pem&replicas=1",
        "redis+cluster://a:1,b:2",
        "valkey://localhost?replicas=1",
        "redis://localhost?allow_loss=true",
        "rediss://localhost?ca=x&replicas=1&allow_loss=true",
    ] {
        assert_eq!(text.parse::<StorageUrl>().unwrap().to_string(), text);
    }
    let url = "rediss://h?replicas=2&ca=x".parse::<StorageUrl>().unwrap();
    assert_eq!(url.to_string(), "rediss://h?ca=x&replicas=2");
}

#[test]
fn errors_name_the_argument_and_the_way_out() {
    for (text, said) in [
        ("", "sqlite:PATH"),
        ("carts.db", "sqlite:PATH"),
        ("mysql://h", "sqlite:PATH"),
        ("sqlite:", "must name a file"),
        ("sqlite:folder/", "must name a file"),
        ("sqlite://carts.db", "has no //"),
        ("sqlite::memory:", "memory://name"),
        ("sqlite:///:memory:", "memory://name"),
        ("sqlite:a.db?mode=ro", "no options"),
        ("memory://", "needs a name"),
        ("redis://", "the host must"),
        ("redis:", "redis://host:port"),
        ("redis://h?replicas=many", "must be a number"),
        ("redis://h?allow_loss=maybe", "allow_loss= must be true or false"),
        ("redis://h?replica=1", "unknown option"),
    ] {
        let error = text.parse::<StorageUrl>().unwrap_err();
        assert!(error.message().starts_with("storage="), "{text}: {error}");
        assert!(error.message().contains(said), "{text}: {error}");
    }
}

#[test]
fn passwords_are_never_shown() {
    let url: StorageUrl = "redis://ann:canary-s3cret@h?replicas=1".parse().unwrap();
    assert_eq!(format!("{url} {url:?}"), "redis://ann:***@h?replicas=1 redis://ann:***@h?replicas=1");
    for wrong in [
        "redis://ann:canary-s3cret@h:99999",
        "redis://ann:canary-s3cret@h?replicas=x",
        "redis:/ann:canary-s3cret@h",
        "valkey://ann:canary-s3cret@h:99999",
        "mysql://ann:canary-s3cret@h",
        "postgres://ann:canary-s3cret@h:99999",
        "ann:canary-s3cret@h",
        "redis+sentinel://h:1/s?sentinel_password=canary-s3cret&replicas=x",
    ] {
        let error = wrong.parse::<StorageUrl>().unwrap_err();
        assert!(!format!("{error} {error:?}").contains("s3cret"), "{error:?}");
    }
}
