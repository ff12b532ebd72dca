//! The test vectors of RFC 3961, RFC 3962 and RFC 8009.

use super::*;

fn hex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> = text.bytes().filter(u8::is_ascii_hexdigit).collect();
    digits.chunks(2).map(|pair| u8::from_str_radix(str::from_utf8(pair).unwrap(), 16).unwrap()).collect()
}

fn key(number: i32, bytes: &str) -> Key {
    Key::new(number, &hex(bytes), "the key").unwrap()
}

#[test]
fn rfc_3961_n_fold() {
    for (input, folded) in [
        ("012345", "be072631276b1955"),
        ("password", "78a07b6caf85fa"),
        ("Rough Consensus, and Running Code", "bb6ed30870b7f0e0"),
        ("password", "59e4a8ca7c0385c3c37b3f6d2000247cb6e6bd5b3e"),
        ("MASSACHVSETTS INSTITVTE OF TECHNOLOGY", "db3b0d8f0b061e603282b308a50841229ad798fab9540c1b"),
        ("Q", "518a54a215a8452a518a54a215a8452a518a54a215"),
        ("ba", "fb25d531ae8974499f52fd92ea9857c4ba24cf297e"),
        ("kerberos", "6b65726265726f73"),
        ("kerberos", "6b65726265726f737b9b5b2b93132b93"),
    ] {
        let mut out = vec![0; folded.len() / 2];
        n_fold(input.as_bytes(), &mut out);
        assert_eq!(out, hex(folded), "{input}");
    }
}

/// The RFC has vectors for the derivation only as the last step of turning a password into a key.
#[test]
fn rfc_3962_key_derivation() {
    for (rounds, etype, expected) in [
        (1, Aes128Sha1, "42263c6e89f4fc28b8df68ee09799f15"),
        (1, Aes256Sha1, "fe697b52bc0d3ce14432ba036a92e65bbb52280990a2fa27883998d72af30161"),
        (2, Aes128Sha1, "c651bf29e2300ac27fa469d693bdda13"),
        (2, Aes256Sha1, "a2e16d16b36069c135d5e9d2e25f896102685618b95914b467c67622225824ff"),
        (1200, Aes128Sha1, "4c01cd46d632d01e6dbe230a01ed642a"),
        (1200, Aes256Sha1, "55a6ac740ad17b4846941051e1e8b0a7548d93b0ab30a8bc3ff16280382b8c2a"),
    ] {
        let base = Key::filled(etype, etype.key_bytes(), |out| {
            pbkdf2::pbkdf2_hmac::<Sha1>(b"password", b"ATHENA.MIT.EDUraeburn", rounds, out);
        });
        assert_eq!(base.derive_from(b"kerberos", etype.key_bytes()).bytes(), hex(expected), "{rounds}");
    }
}

#[test]
fn rfc_3962_ciphertext_stealing() {
    let text = b"I would like the General Gau's Chicken, please, and wonton soup.";
    let first = "97687268d6ecccc0c07b25e25ecfe584";
    let second = "39312523a78662d5be7fcbcc98ebf5a8";
    let third = "9dad8bbb96c4cdc03bc103e1a194bbd8";
    for cipher in [
        "c6353568f2bf8cb4d8a580362da7ff7f 97".to_owned(),
        "fc00783e0efdb2c1d445d4c8eff7ed22 97687268d6ecccc0c07b25e25ecfe5".to_owned(),
        format!("{second} {first}"),
        format!("{first} b3fffd940c16a18c1b5549d2f838029e 39312523a78662d5be7fcbcc98ebf5"),
        format!("{first} {third} {second}"),
        format!("{first} {second} 4807efe836ee89a526730dbc2f7bc840 {third}"),
    ] {
        let cipher = hex(&cipher);
        let plain = &text[..cipher.len()];
        assert_eq!(cts_encrypt(b"chicken teriyaki", plain), cipher);
        assert_eq!(cts_decrypt(b"chicken teriyaki", &cipher), plain);
    }
}

fn rfc_8009_keys() -> [Key; 2] {
    [
        key(19, "3705D96080C17728A0E800EAB6E0D23C"),
        key(20, "6D404D37FAF79F9DF0D33568D320669800EB4836472EA8A026D16B7182460C52"),
    ]
}

#[test]
fn rfc_8009_key_derivation_and_checksums() {
    let [short, long] = rfc_8009_keys();
    for (base, purpose, expected) in [
        (&short, FOR_CHECKSUM, "B31A018A48F54776F403E9A396325DC3"),
        (&short, FOR_ENCRYPTION, "9B197DD1E8C5609D6E67C3E37C62C72E"),
        (&short, FOR_INTEGRITY, "9FDA0E56AB2D85E1569A688696C26A6C"),
        (&long, FOR_CHECKSUM, "EF5718BE86CC84963D8BBB5031E9F5C4BA41F28FAF69E73D"),
        (&long, FOR_ENCRYPTION, "56AB22BEE63D82D7BC5227F6773F8EA7A5EB1C825160C38312980C442E5C7E49"),
        (&long, FOR_INTEGRITY, "69B16514E3CD8E56B82010D5C73012B622C4D00FFC23ED1F"),
    ] {
        assert_eq!(base.derive(2, purpose).bytes(), hex(expected));
    }
    let message: Vec<u8> = (0..21).collect();
    assert_eq!(short.checksum(2, &[&message]), hex("D78367186643D67B411CBA9139FC1DEE"));
    assert_eq!(long.checksum(2, &[&message]), hex("45EE791567EEFCA37F4AC1E0222DE80D43C3BFA06699672A"));
}

#[test]
fn rfc_8009_encryption() {
    let [short, long] = rfc_8009_keys();
    for (key, length, confounder, cipher) in [
        (
            &short,
            0,
            "7E5895EAF2672435BAD817F545A37148",
            "EF85FB890BB8472F4DAB20394DCA781D AD877EDA39D50C870C0D5A0A8E48C718",
        ),
        (
            &short,
            6,
            "7BCA285E2FD4130FB55B1A5C83BC5B24",
            "84D7F30754ED987BAB0BF3506BEB09CFB55402CEF7E6 877CE99E247E52D16ED4421DFDF8976C",
        ),
        (
            &short,
            16,
            "56AB21713FF62C0A1457200F6FA9948F",
            "3517D640F50DDC8AD3628722B3569D2AE07493FA8263254080EA65C1008E8FC2 95FB4852E7D83E1E7C48C37EEBE6B0D3",
        ),
        (
            &short,
            21,
            "A7A4E29A4728CE10664FB64E49AD3FAC",
            "720F73B18D9859CD6CCB4346115CD336C70F58EDC0C4437C5573544C31C813BCE1E6D072C1
             86B39A413C2F92CA9B8334A287FFCBFC",
        ),
        (
            &long,
            0,
            "F764E9FA15C276478B2C7D0C4E5F58E4",
            "41F53FA5BFE7026D91FAF9BE959195A0 58707273A96A40F0A01960621AC612748B9BBFBE7EB4CE3C",
        ),
        (
            &long,
            6,
            "B80D3251C1F6471494256FFE712D0B9A",
            "4ED7B37C2BCAC8F74F23C1CF07E62BC7B75FB3F637B9 F559C7F664F69EAB7B6092237526EA0D1F61CB20D69D10F2",
        ),
        (
            &long,
            16,
            "53BF8A0D105265D4E276428624CE5E63",
            "BC47FFEC7998EB91E8115CF8D19DAC4BBBE2E163E87DD37F49BECA92027764F6
             8CF51F14D798C2273F35DF574D1F932E40C4FF255B36A266",
        ),
        (
            &long,
            21,
            "763E65367E864F02F55153C7E3B58AF1",
            "40013E2DF58E8751957D2878BCD2D6FE101CCFD556CB1EAE79DB3C3EE86429F2B2A602AC86
             FEF6ECB647D6295FAE077A1FEB517508D2C16B4192E01F62",
        ),
    ] {
        let message: Vec<u8> = (0..length).collect();
        assert_eq!(key.encrypt(2, &message, &|out| out.copy_from_slice(&hex(confounder))), hex(cipher));
        assert_eq!(key.decrypt(2, &hex(cipher)), Some(message));
    }
}

#[test]
fn any_change_of_a_ciphertext_is_detected() {
    for etype in EncryptionType::ALL {
        let key = Key::random(etype, &|out| out.fill(7));
        for length in [0, 1, 15, 16, 17, 33] {
            let cipher = key.encrypt(3, &vec![9; length], &|out| out.fill(1));
            assert_eq!(key.decrypt(3, &cipher), Some(vec![9; length]));
            assert_eq!(key.decrypt(4, &cipher), None);
            for at in 0..cipher.len() {
                let mut changed = cipher.clone();
                changed[at] ^= 1;
                assert_eq!((key.decrypt(3, &changed), key.decrypt(3, &cipher[..at])), (None, None));
            }
        }
        assert!(!key.verify(3, &[b"x"], &[]) && !format!("{key:?}").contains('7'));
    }
}
