//! The exports and copies of `docs/import-export.md`.

use super::Shop;

#[test]
fn a_dump_that_is_piped_into_load_copies_the_store() {
    let shop = Shop::new();
    shop.run("beach -q --db shop dump | beach -q --db copy load; beach diff shop copy");
    shop.assert_holds_all("copy");
}

#[test]
fn an_export_in_each_format_loads_as_the_same_data() {
    let shop = Shop::new();
    for format in ["ndjson", "tsv", "csv"] {
        shop.run(&format!(
            "beach --db shop dump --format {format} -o shop.{format}
            beach --db {format} load shop.{format}"
        ));
        shop.assert_holds_all(format);
    }
}

#[test]
fn an_export_for_a_spreadsheet_escapes_formulas_and_loads_as_the_same_data() {
    let shop = Shop::new();
    for (format, escaped) in [("csv", ",'=1+1,"), ("tsv", "\t\\x3d1+1")] {
        shop.run(&format!("beach -q --db shop dump --format {format} --bom > sheet.{format}"));
        assert!(shop.run(&format!("grep -a 1+1 sheet.{format}")).contains(escaped), "{format}");
        shop.run(&format!("beach --db {format} load sheet.{format}"));
        shop.assert_holds_all(format);
    }
}

#[test]
fn an_export_of_one_keyspace_loads_into_another_with_its_ttls() {
    let mut shop = Shop::new();
    shop.run(
        "beach --db shop --keyspace logins dump -o logins.ndjson
        beach --db shop --keyspace archive load logins.ndjson",
    );
    for ((keyspace, key), (value, attributes)) in shop.expected.entries.clone() {
        if keyspace == "logins" {
            shop.expected.put("archive", key, value, attributes);
        }
    }
    shop.assert_holds_all("shop");
}
