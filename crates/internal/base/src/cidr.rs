//! Address blocks in CIDR notation (`10.0.0.0/8`, `2001:db8::/32`), as used for the hosts of ACLs (KIP-1276).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};

/// A block of IPv4 or IPv6 addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cidr(IpNet);

/// An error from parsing a CIDR block. The messages are Apache Kafka's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CidrError {
    /// The text is not of the form `ADDRESS/BITS`.
    #[error("Could not parse [{0}]")]
    Shape(String),
    /// An IPv4 octet or prefix length is too large.
    #[error("Value [{value}] not in range [0,{most}]")]
    Range {
        /// The number that was given.
        value: u32,
        /// The largest valid value.
        most: u32,
    },
    /// The prefix length of an IPv6 block is not a number.
    #[error("Could not parse [{0}] - invalid prefix length")]
    Prefix(String),
    /// The prefix length of an IPv6 block is not between 0 and 128.
    #[error("Could not parse [{0}] - prefix length must be between 0 and 128")]
    PrefixRange(String),
    /// The address is an IPv4-mapped IPv6 address.
    #[error("Could not parse [{0}] - not an IPv6 address")]
    Mapped(String),
}

impl Cidr {
    /// Parses `ADDRESS/BITS`. The address may be any address in the block.
    ///
    /// # Errors
    /// Returns a [`CidrError`] if the text is not a valid block.
    pub fn parse(text: &str) -> Result<Cidr, CidrError> {
        let (address, bits) = text.split_once('/').ok_or_else(|| CidrError::Shape(text.to_owned()))?;
        if text.contains(':') { v6(text, address, bits) } else { v4(text, address, bits) }
    }

    /// Returns whether `host` is an address in this block, and `false` if it is not an IP address.
    #[must_use]
    pub fn contains(&self, host: &str) -> bool {
        // Java appends the interface to a link-local address, after a `%`.
        let address = host.split('%').next().unwrap_or(host).parse::<IpAddr>();
        address.is_ok_and(|address| self.0.contains(&address))
    }
}

// `ipnet`'s own parser accepts other spellings than Apache Kafka, and has other messages.
fn v4(text: &str, address: &str, bits: &str) -> Result<Cidr, CidrError> {
    let number = |digits: &str, most_digits: usize| {
        let fits = (1..=most_digits).contains(&digits.len()) && digits.bytes().all(|b| b.is_ascii_digit());
        digits.parse::<u32>().ok().filter(|_| fits).ok_or_else(|| CidrError::Shape(text.to_owned()))
    };
    let parts: Vec<u32> = address.split('.').map(|part| number(part, 3)).collect::<Result<_, _>>()?;
    let bits = number(bits, 2)?;
    let [a, b, c, d] = parts[..] else { return Err(CidrError::Shape(text.to_owned())) };
    let octet = |value: u32| u8::try_from(value).map_err(|_| CidrError::Range { value, most: 255 });
    let block = Ipv4Net::new(Ipv4Addr::new(octet(a)?, octet(b)?, octet(c)?, octet(d)?), octet(bits)?);
    Ok(Cidr(block.map_err(|_| CidrError::Range { value: bits, most: 32 })?.trunc().into()))
}

fn v6(text: &str, address: &str, bits: &str) -> Result<Cidr, CidrError> {
    let bits: i32 = bits.parse().map_err(|_| CidrError::Prefix(text.to_owned()))?;
    let bits = u8::try_from(bits).ok().filter(|bits| *bits <= 128);
    let bits = bits.ok_or_else(|| CidrError::PrefixRange(text.to_owned()))?;
    let bare = address.strip_prefix('[').and_then(|inner| inner.strip_suffix(']')).unwrap_or(address);
    let bare = bare.split('%').next().unwrap_or(bare);
    let found: Ipv6Addr = bare.parse().map_err(|_| CidrError::Shape(address.to_owned()))?;
    if found.to_ipv4_mapped().is_some() {
        return Err(CidrError::Mapped(address.to_owned()));
    }
    Ok(Cidr(Ipv6Net::new_assert(found, bits).trunc().into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected results are those of Apache Kafka 4.4.0.
    #[test]
    fn parsing_matches_apache_kafka() {
        for block in [
            "10.0.0.0/8",
            "10.1.2.3/24",
            "0.0.0.0/0",
            "1.2.3.4/32",
            "01.2.3.4/08",
            "2001:db8::/32",
            "::/0",
            "2001:db8::1/128",
            "fe80::1%1/64",
            "2001:db8::/+8",
            "[::1]/64",
        ] {
            assert!(Cidr::parse(block).is_ok(), "{block}");
        }
        for (text, why) in [
            ("1.2.3.4/33", "Value [33] not in range [0,32]"),
            ("256.1.1.1/8", "Value [256] not in range [0,255]"),
            ("1.2.3.4/", "Could not parse [1.2.3.4/]"),
            ("1.2.3/8", "Could not parse [1.2.3/8]"),
            ("/8", "Could not parse [/8]"),
            ("10.0.0.0/8/9", "Could not parse [10.0.0.0/8/9]"),
            ("10.0.0.0/255.0.0.0", "Could not parse [10.0.0.0/255.0.0.0]"),
            (" 10.0.0.0/8", "Could not parse [ 10.0.0.0/8]"),
            ("10.0.0.0/+8", "Could not parse [10.0.0.0/+8]"),
            ("host/24", "Could not parse [host/24]"),
            ("2001:db8::/129", "Could not parse [2001:db8::/129] - prefix length must be between 0 and 128"),
            ("2001:db8::/-1", "Could not parse [2001:db8::/-1] - prefix length must be between 0 and 128"),
            ("2001:db8::/x", "Could not parse [2001:db8::/x] - invalid prefix length"),
            ("2001:db8:::/32", "Could not parse [2001:db8:::]"),
            ("::ffff:10.0.0.0/104", "Could not parse [::ffff:10.0.0.0] - not an IPv6 address"),
        ] {
            assert_eq!(Cidr::parse(text).unwrap_err().to_string(), why);
        }
    }

    #[test]
    fn blocks_contain_their_addresses() {
        let lies = |host: &str, block: &str| Cidr::parse(block).unwrap().contains(host);
        assert!(lies("10.1.2.3", "10.0.0.0/8") && !lies("11.1.2.3", "10.0.0.0/8"));
        assert!(lies("10.1.2.0", "10.1.2.3/24") && lies("10.1.2.255", "10.1.2.3/24"));
        assert!(lies("1.2.3.4", "1.2.3.4/32") && !lies("1.2.3.5", "1.2.3.4/32"));
        assert!(lies("9.9.9.9", "0.0.0.0/0") && !lies("0:0:0:0:0:0:0:1", "0.0.0.0/0"));
        assert!(lies("0:0:0:0:0:0:0:1", "::/0") && !lies("10.0.0.1", "::/0"));
        assert!(
            lies("2001:db8:0:0:0:0:0:1", "2001:DB8::/33") && !lies("2001:db9:0:0:0:0:0:1", "2001:db8::/32")
        );
        assert!(lies("fe80:0:0:0:1:2:3:4%eth0", "fe80::/10"));
        assert!(!lies("nobody", "0.0.0.0/0"));
    }
}
