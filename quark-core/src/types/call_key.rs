//! The key of a call that Quark may repeat, and its form on the wire.
//!
//! The key travels behind the name of the encoding: `json;key=order-17;`.

use crate::types::envelope::Text;
use crate::types::error::Result;
use crate::types::names::check_name;

const MAX_KEY_BYTES: usize = 1_024;
const GIVEN: &str = ";key=";
const MADE: &str = ";retry=";
const IN_DOUBT: &str = ";again";

/// Makes the attempts of a call take effect once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallKey {
    text: Text,
    is_made: bool,
    is_in_doubt: bool,
}

impl CallKey {
    /// A key that the program has chosen.
    #[must_use]
    pub fn given(key: impl Into<Text>) -> Self {
        Self { text: key.into(), is_made: false, is_in_doubt: false }
    }

    /// A new key for one call.
    #[must_use]
    pub fn made() -> Self {
        Self { is_made: true, ..Self::given(format!("{:032x}", fastrand::u128(..))) }
    }

    /// Returns the key itself.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns true if Quark has made the key, so that nobody uses it after the call's deadline.
    #[must_use]
    pub fn is_made(&self) -> bool {
        self.is_made
    }

    /// Returns true if an earlier attempt of this call may have taken effect, or may still do so.
    #[must_use]
    pub fn is_in_doubt(&self) -> bool {
        self.is_in_doubt
    }

    pub(crate) fn set_in_doubt(&mut self) {
        self.is_in_doubt = true;
    }

    /// Checks the key.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if it is empty, longer than 1,024 bytes or has control characters.
    pub fn check(&self) -> Result<()> {
        check_name("idempotency_key", &self.text, MAX_KEY_BYTES)
    }

    /// Returns the name of an encoding with this key.
    #[must_use]
    pub fn behind(&self, encoding: &str) -> Text {
        let doubt = if self.is_in_doubt { IN_DOUBT } else { "" };
        format!("{encoding}{doubt}{}{};", if self.is_made { MADE } else { GIVEN }, self.text).into()
    }

    /// Reverses [`behind`](Self::behind); `None` if there is no key.
    #[must_use]
    pub fn split(encoding: &str) -> Option<(&str, Self)> {
        let whole = encoding.strip_suffix(';')?;
        let (encoding, rest) = whole.split_at(whole.find(';')?);
        let (rest, is_in_doubt) = rest.strip_prefix(IN_DOUBT).map_or((rest, false), |rest| (rest, true));
        let given = rest.strip_prefix(GIVEN).map(|text| (text, false));
        let (text, is_made) = given.or_else(|| Some((rest.strip_prefix(MADE)?, true)))?;
        Some((encoding, Self { text: text.into(), is_made, is_in_doubt }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_key_comes_back_from_the_name_of_its_encoding() {
        assert_eq!(CallKey::given("order-17").behind("json"), "json;key=order-17;");
        let mut in_doubt = CallKey::made();
        in_doubt.set_in_doubt();
        for key in [CallKey::given(";retry=x;parts"), CallKey::made(), in_doubt] {
            assert_eq!(CallKey::split(&key.behind("")), Some(("", key)));
        }
        assert_eq!(["json", "json;parts", "json;x;"].map(CallKey::split), [None, None, None]);
    }
}
