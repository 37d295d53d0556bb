//! Writes the initial corpus of the fuzz targets from the tests' samples to `corpus/`.

use std::collections::HashMap;
use std::path::Path;
use std::{fs, io};

const CERTIFICATES: &str = include_str!("../../samples/tls/certificates.txt");
const HANDSHAKES: &str = include_str!("../../samples/tls/handshakes.txt");
const RULES: &str = include_str!("../../samples/tls/rules.txt");

fn main() -> io::Result<()> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut written = 0;
    let mut write = |target: &str, bytes: &[u8]| {
        let corpus = folder.join("corpus").join(target);
        fs::create_dir_all(&corpus)?;
        written += 1;
        fs::write(corpus.join(format!("seed-{written}")), bytes)
    };
    for file in fs::read_dir(folder.join("../samples/key_stores"))? {
        write("key_stores", &fs::read(file?.path())?)?;
    }
    for line in RULES.lines() {
        let (given, _) = line.rsplit_once('\t').expect("three columns");
        write("mapping_rules", given.as_bytes())?;
    }
    let mut certificates = HashMap::new();
    for line in CERTIFICATES.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        let der = data_encoding::BASE64.decode(words[1].as_bytes());
        certificates.insert(words[0], der.expect("Base64"));
    }
    for line in HANDSHAKES.lines() {
        let mut chain = Vec::new();
        for name in line.split('\t').take(2).flat_map(|names| names.split(',')) {
            let der = &certificates[name];
            chain.extend(u16::try_from(der.len()).expect("small").to_be_bytes());
            chain.extend(der);
        }
        write("certificates", &chain)?;
    }
    Ok(())
}
