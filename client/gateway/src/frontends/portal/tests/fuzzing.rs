use fairpost_hostile::{Target, run};

use crate::model::{address_list, read_address_list};

#[test]
#[ignore = "system, ci, long: slow"]
fn address_lists() {
    let target = Target::new("address-lists", |text| {
        let text = String::from_utf8_lossy(text);
        read_address_list(&text, 100)
            .map(|_| (address_list::names(&text), address_list::has_several_address_columns(&text)))
    });
    run(vec![
        target
            .seed(
                "Muster, Anna <anna@example.org>; \"Ben; B\" <ben@bücher.example>,\r\n'c@example.net'"
                    .to_owned(),
            )
            .dictionary(b"<|>|\"|;|,|@|mailto:|\t|(|a.b |\xe2\x80\x8b")
            .places(&["address"])
            .memory(128, 1 << 20),
    ]);
}
