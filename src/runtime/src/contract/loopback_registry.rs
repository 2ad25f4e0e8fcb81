//! Image references for the daemon's own registry on loopback. The container runtime transfers images to and from the
//! cluster's image store by pushing and pulling there.

const HOST: &str = "127.0.0.1";
const REPOSITORY: &str = "fizz-transfer";

/// The registry at a port.
#[must_use]
pub fn registry(port: u16) -> String {
    format!("{HOST}:{port}")
}

/// The reference to a tag in the registry at a port.
#[must_use]
pub fn reference(port: u16, tag: &str) -> String {
    format!("{}/{REPOSITORY}:{tag}", registry(port))
}

/// Whether a text is such a [`reference()`].
#[must_use]
pub fn is_reference(text: &str) -> bool {
    let parts: Vec<&str> = text.split([':', '/']).collect();
    matches!(parts[..], [HOST, port, REPOSITORY, _] if port.parse::<u16>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_daemons_repository_on_loopback_is_recognized() {
        assert!(is_reference(&reference(40_000, "push-1")));
        for text in
            ["127.0.0.1:5000/app:1", "a.example:1/fizz-transfer:1", "127.0.0.1:1@a/fizz-transfer:1"]
        {
            assert!(!is_reference(text), "{text}");
        }
    }
}
