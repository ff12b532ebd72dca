//! The simple types in Kerberos messages, and the functions that encode and decode a message.

use std::time::Duration;

use der::asn1::{BitStringRef, GeneralizedTime};
use der::{
    Decode, DecodeValue, Encode, EncodeValue, FixedTag, Header, Length, Reader, Tag, TagNumber, Writer,
};

use crate::error::{KerberosError, Result};

/// Decodes a message with the application tag `TAG`. `subject` names it, for the error.
pub(crate) fn decode<'a, const TAG: u32, T>(bytes: &'a [u8], subject: &str) -> Result<T>
where
    T: Decode<'a, Error = der::Error> + 'a,
{
    match Application::<TAG, T>::from_der(bytes) {
        Ok(Application(message)) => Ok(message),
        Err(error) => Err(KerberosError::invalid(format!("{subject} is malformed: {error}"))),
    }
}

pub(crate) fn encode(message: &impl Encode) -> Result<Vec<u8>> {
    message.to_der().map_err(|error| KerberosError::invalid(format!("failed to encode a message: {error}")))
}

/// A value inside an explicit application tag.
pub(crate) struct Application<const TAG: u32, T>(pub(crate) T);

impl<const TAG: u32, T> FixedTag for Application<TAG, T> {
    const TAG: Tag = Tag::Application { constructed: true, number: TagNumber(TAG) };
}

impl<'a, const TAG: u32, T: Decode<'a, Error = der::Error>> DecodeValue<'a> for Application<TAG, T> {
    type Error = der::Error;

    fn decode_value<R: Reader<'a>>(reader: &mut R, _: Header) -> der::Result<Self> {
        T::decode(reader).map(Application)
    }
}

impl<const TAG: u32, T: Encode> EncodeValue for Application<TAG, T> {
    fn value_len(&self) -> der::Result<Length> {
        self.0.encoded_len()
    }

    fn encode_value(&self, writer: &mut impl Writer) -> der::Result<()> {
        self.0.encode(writer)
    }
}

/// Defines a string type that borrows its bytes and, unlike those of `der`, is created without a check.
macro_rules! string_type {
    ($name:ident, $tag:ident) => {
        #[doc = concat!("A value of the type `", stringify!($tag), "`.")]
        #[derive(Clone, Copy)]
        pub(crate) struct $name<'a>(pub(crate) &'a [u8]);

        impl FixedTag for $name<'_> {
            const TAG: Tag = Tag::$tag;
        }

        impl<'a> DecodeValue<'a> for $name<'a> {
            type Error = der::Error;

            fn decode_value<R: Reader<'a>>(reader: &mut R, header: Header) -> der::Result<Self> {
                reader.read_slice(header.length()).map($name)
            }
        }

        impl EncodeValue for $name<'_> {
            fn value_len(&self) -> der::Result<Length> {
                self.0.len().try_into()
            }

            fn encode_value(&self, writer: &mut impl Writer) -> der::Result<()> {
                writer.write(self.0)
            }
        }
    };
}

string_type!(Text, GeneralString);
string_type!(Octets, OctetString);

/// The first 32 bits of `KerberosFlags`. Bit 0 is the most significant.
#[derive(Clone, Copy, Default)]
pub(crate) struct Flags(pub(crate) u32);

impl Flags {
    pub(crate) const fn bit(number: u32) -> Flags {
        Flags(1 << (31 - number))
    }

    pub(crate) fn has(self, flag: Flags) -> bool {
        self.0 & flag.0 != 0
    }
}

impl FixedTag for Flags {
    const TAG: Tag = Tag::BitString;
}

impl<'a> DecodeValue<'a> for Flags {
    type Error = der::Error;

    fn decode_value<R: Reader<'a>>(reader: &mut R, header: Header) -> der::Result<Self> {
        let bits = BitStringRef::decode_value(reader, header)?;
        let mut bytes = [0; 4];
        bytes.iter_mut().zip(bits.raw_bytes()).for_each(|(to, from)| *to = *from);
        Ok(Flags(u32::from_be_bytes(bytes)))
    }
}

impl EncodeValue for Flags {
    fn value_len(&self) -> der::Result<Length> {
        Ok(Length::new(5))
    }

    fn encode_value(&self, writer: &mut impl Writer) -> der::Result<()> {
        BitStringRef::from_bytes(&self.0.to_be_bytes())?.encode_value(writer)
    }
}

/// `KerberosTime` in Unix milliseconds. It is encoded in whole seconds.
#[derive(Clone, Copy)]
pub(crate) struct Time(pub(crate) i64);

impl Time {
    fn to_der_time(self) -> der::Result<GeneralizedTime> {
        GeneralizedTime::from_unix_duration(Duration::from_secs(self.0.max(0).unsigned_abs() / 1_000))
    }
}

impl FixedTag for Time {
    const TAG: Tag = Tag::GeneralizedTime;
}

impl<'a> DecodeValue<'a> for Time {
    type Error = der::Error;

    fn decode_value<R: Reader<'a>>(reader: &mut R, header: Header) -> der::Result<Self> {
        // The year has four digits, so the milliseconds fit.
        Ok(Time(GeneralizedTime::decode_value(reader, header)?.to_unix_duration().as_millis() as i64))
    }
}

impl EncodeValue for Time {
    fn value_len(&self) -> der::Result<Length> {
        self.to_der_time()?.value_len()
    }

    fn encode_value(&self, writer: &mut impl Writer) -> der::Result<()> {
        self.to_der_time()?.encode_value(writer)
    }
}
