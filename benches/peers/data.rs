//! The keys and values of the data sets, and the random numbers that choose among them.

use std::fs;
use std::io::Write;
use std::ops::{Deref, Range};
use std::process::Command;

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");

/// The text comes from the manual of this commit, so that later edits do not change the benchmark.
const TEXT_COMMIT: &str = "5c59f4d";

/// The SplitMix64 generator.
pub struct Rng(pub u64);

impl Rng {
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ mixed >> 31
    }

    pub fn below(&mut self, end: u64) -> u64 {
        self.next() % end
    }

    /// Returns a number above 0 and at most 1.
    fn fraction(&mut self) -> f64 {
        ((self.next() >> 11) + 1) as f64 / (1u64 << 53) as f64
    }

    /// Approximates YCSB's scrambled Zipf distribution, whose exponent is 0.99.
    pub fn zipf(&mut self, end: u64) -> u64 {
        let rank = (((end as f64).powf(0.01) - 1.0) * self.fraction() + 1.0).powi(100);
        Rng(rank as u64).below(end)
    }

    fn choose<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.below(items.len() as u64) as usize]
    }
}

/// A key that needs no allocation.
pub struct Key([u8; 50], usize);

impl Key {
    pub fn formatted(text: std::fmt::Arguments<'_>) -> Key {
        let mut writer = std::io::Cursor::new([0; 50]);
        writer.write_fmt(text).unwrap();
        Key(*writer.get_ref(), writer.position() as usize)
    }
}

impl Deref for Key {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0[..self.1]
    }
}

#[derive(Clone, Copy)]
pub enum DataSet {
    /// The data of `db_bench`: keys of 16 bytes, and half-compressible values of this size.
    Synthetic(usize),
    /// Keys of 50 bytes, and JSON orders of about 350 bytes.
    Orders,
    /// The same keys, and passages of 350 bytes from a fixed version of the manual.
    Text,
}

impl DataSet {
    pub fn named(name: &str) -> DataSet {
        match name {
            "orders" => DataSet::Orders,
            "text" => DataSet::Text,
            size => DataSet::Synthetic(size.parse().unwrap()),
        }
    }

    pub fn key(self, number: u64) -> Key {
        let mut key = [b'0'; 50];
        if let DataSet::Synthetic(_) = self {
            key[..8].copy_from_slice(&number.to_be_bytes());
            return Key(key, 16);
        }
        key[..18].copy_from_slice(b"tenant:0000:order:");
        key[9] += (number / 10 % 10) as u8;
        key[10] += (number % 10) as u8;
        let mut rng = Rng(number);
        let id = u128::from(rng.next()) << 64 | u128::from(rng.next());
        for (index, digit) in key[18..].iter_mut().enumerate() {
            *digit = b"0123456789abcdef"[(id >> (4 * index)) as usize & 15];
        }
        Key(key, 50)
    }

    /// Prepares the values for `count` puts, so that making them is not timed.
    pub fn values(self, count: u64, rng: &mut Rng) -> Values {
        match self {
            DataSet::Synthetic(size) => {
                let mut half = || (0..50).map(|_| b' ' + rng.below(95) as u8).collect::<Vec<_>>();
                let bytes: Vec<u8> = (0..40_000).flat_map(|_| half().repeat(2)).collect();
                let ranges = (0..bytes.len() / size).map(|it| it * size..(it + 1) * size).collect();
                Values { bytes, ranges }
            }
            DataSet::Orders => orders(count, rng),
            DataSet::Text => passages(count, rng),
        }
    }
}

pub struct Values {
    bytes: Vec<u8>,
    ranges: Vec<Range<usize>>,
}

impl Values {
    pub fn cycle(&self) -> impl Iterator<Item = &[u8]> + Clone {
        self.ranges.iter().cycle().map(|range| &self.bytes[range.clone()])
    }
}

fn passages(count: u64, rng: &mut Rng) -> Values {
    let git = |words: &[&str]| {
        let output = Command::new("git").args(["-C", REPOSITORY]).args(words).output().unwrap();
        assert!(output.status.success(), "the text needs a full clone, with commit {TEXT_COMMIT}");
        output.stdout
    };
    let names = git(&["ls-tree", "--name-only", TEXT_COMMIT, "docs/"]);
    let pages = str::from_utf8(&names).unwrap().lines().filter(|name| name.ends_with(".md"));
    let bytes: Vec<u8> =
        pages.flat_map(|name| git(&["show", &format!("{TEXT_COMMIT}:{name}")])).collect();
    let starts = (0..count).map(|_| rng.below(bytes.len() as u64 - 350) as usize);
    Values { ranges: starts.map(|start| start..start + 350).collect(), bytes }
}

/// Makes `count` different orders. The names of Unicode characters serve as product names.
fn orders(count: u64, rng: &mut Rng) -> Values {
    let table = fs::read_to_string(format!("{REPOSITORY}/fixtures/data/UnicodeData.txt")).unwrap();
    let lines = table.lines().filter(|line| !line.contains('<')).step_by(7);
    let names: Vec<_> = lines.map(|line| line.split(';').nth(1).unwrap().to_lowercase()).collect();
    let (mut bytes, mut ranges) = (Vec::new(), Vec::new());
    for _ in 0..count {
        let start = bytes.len();
        write_order(&mut bytes, &names, rng).unwrap();
        ranges.push(start..bytes.len());
    }
    Values { bytes, ranges }
}

fn write_order(out: &mut Vec<u8>, names: &[String], rng: &mut Rng) -> std::io::Result<()> {
    let [a, b, c, d, e] = [32, 16, 16, 16, 48].map(|bits| rng.below(1 << bits));
    write!(out, r#"{{"id":"{a:08x}-{b:04x}-{c:04x}-{d:04x}-{e:012x}","#)?;
    let status = rng.choose(&["open", "paid", "shipped", "delivered"]);
    write!(out, r#""customer":{},"status":"{status}","#, rng.below(1_000_000))?;
    let [month, day] = [12, 28].map(|end| 1 + rng.below(end));
    let [hour, minute, second] = [24, 60, 60].map(|end| rng.below(end));
    write!(out, r#""created_at":"2026-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z","#)?;
    let (initial, rest) = rng.choose(&names[..300]).rsplit(' ').next().unwrap().split_at(1);
    let (initial, ending) = (initial.to_uppercase(), rng.choose(&["ton", "burg"]));
    write!(out, r#""currency":"EUR","address":{{"city":"{initial}{rest}{ending}","#)?;
    let (zip, country) = (rng.below(99_999), rng.choose(&["DE", "FR", "NL"]));
    write!(out, r#""zip":"{zip:05}","country":"{country}"}},"items":["#)?;
    for _ in 0..=rng.below(3) {
        // A few products are popular: their ranks have a Pareto distribution.
        let name = &names[rng.fraction().powf(-1.0 / 0.6) as usize % names.len()];
        write!(out, r#"{{"sku":"SKU-{:05}","name":"{name}","#, rng.below(5000))?;
        let (quantity, cents) = (1 + rng.below(5), 100 + rng.below(19_900));
        write!(out, r#""quantity":{quantity},"price":{}.{:02}}},"#, cents / 100, cents % 100)?;
    }
    out.pop();
    write!(out, "]}}")
}
