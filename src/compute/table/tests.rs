use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::rows::{Cut, LineEnd, READ_BYTES, Rows, Syntax};
use super::*;
use crate::sort::{InputBlock, Key, Merge, Order, sort_into_run, splitters};
use roundtable_core::seeds::seeds;
use roundtable_core::text::Encoder;
use roundtable_core::text::testing::Trickle;
use roundtable_core::text::testing::saved;

const CSV: Reading = Reading {
    kind: InputKind::Csv,
    separator: None,
    header: Some(false),
    is_ragged: false,
    decimal: None,
    encoding: None,
    prefers_commas: false,
};
const HEADED: Reading = Reading { header: Some(true), ..CSV };
const LINES: Reading = Reading { kind: InputKind::Lines, ..CSV };
const SORT: Purpose = Purpose::Sort { stable: false, unique: false, reverse: false };
const UNIQUE: Purpose = Purpose::Sort { stable: false, unique: true, reverse: false };

type Cells = Vec<Vec<u8>>;

/// Converts, sorts as the nodes do, and restores. Returns the text and the notes.
fn run(reading: Reading, purpose: Purpose, by: &str, inputs: &[&[u8]]) -> Result<(String, String), String> {
    run_on_bytes(reading, purpose, by, inputs)
        .map(|(text, _, notes)| (String::from_utf8(text).unwrap(), notes))
}

/// The same, with the encoding in which the text is to be saved.
fn run_on_bytes(
    reading: Reading,
    purpose: Purpose,
    by: &str,
    inputs: &[&[u8]],
) -> Result<(Vec<u8>, Encoding, String), String> {
    let by = by.split_whitespace().map(|by| by.parse().unwrap()).collect();
    let mut converter = Converter::new(reading, purpose, by);
    let mut converted = Vec::new();
    for input in inputs {
        converter
            .read(*input, |piece| {
                converted.extend(piece);
                true
            })
            .map_err(|error| error.to_string())?;
    }
    let (format, notes) = (converter.format(), converter.notes().join("\n"));
    let mut records: Vec<&[u8]> = format.records(&converted).collect();
    if let Purpose::Sort { reverse, .. } = purpose {
        records.sort_by(|one, other| Order { reverse, ..Order::default() }.keys(one, other));
    }
    let mut restorer = converter.finish(true, Format::Lines).map_err(|error| error.to_string())?;
    let mut block = Vec::new();
    for record in records {
        format.append(&mut block, record);
    }
    let text = [restorer.top(), restorer.block(&block).unwrap()].concat();
    Ok((text, restorer.encoding(), notes))
}

/// The same as nodes do it, with one run in three ranges. The command reads the first block. `None`: they give up.
fn run_on_nodes(reading: Reading, purpose: Purpose, by: &str, blocks: &[String]) -> Option<(String, String)> {
    let mut converter =
        Converter::new(reading, purpose, by.split_whitespace().map(|by| by.parse().unwrap()).collect());
    let keying = converter.keying(Format::Lines, blocks[0].as_bytes())?;
    let keying: Keying = roundtable_core::codec::decode(&roundtable_core::codec::encode(&keying)).unwrap();
    let (order, mut tally, mut room) = (keying.order(), Tally::default(), u64::MAX);
    let (mut converted, mut samples) = (Vec::new(), Vec::new());
    for block in (0..).zip(blocks.iter().map(String::as_bytes)) {
        converted.push(keying.convert(block, (&mut room, 0), &mut tally)?);
        samples.extend(keying.sample(block, 3).unwrap());
    }
    assert_eq!(tally.bytes, blocks.concat().len() as u64);
    let input: Vec<_> =
        (0..).zip(&converted).map(|(position, bytes)| InputBlock { position, bytes }).collect();
    let mut out = Vec::new();
    let run = sort_into_run(order, Format::Records, &splitters(order, samples, 3), &input, &mut out).unwrap();
    let (mut out, mut text) =
        (bytes::Bytes::from(out), converter.clone().finish(true, Format::Lines).unwrap().top());
    for part in run.parts {
        let source = std::iter::once(Ok::<_, ()>(out.split_to(part.bytes.try_into().unwrap())));
        let (mut merge, mut restorer) =
            (Merge::new(order, Format::Records, [source]).unwrap(), keying.restorer());
        while let Some(merged) = merge.next_record().unwrap() {
            restorer.record(merged.record, &mut text).unwrap();
        }
    }
    Some((String::from_utf8(text).unwrap(), converter.notes_of(tally).join("\n")))
}

fn sorted(reading: Reading, by: &str, text: &str) -> String {
    run(reading, SORT, by, &[text.as_bytes()]).unwrap_or_else(|error| panic!("{text:?}: {error}")).0
}

fn refused(reading: Reading, by: &str, text: &str) -> String {
    run(reading, SORT, by, &[text.as_bytes()]).expect_err(text)
}

fn random_text(rng: &mut StdRng, pieces: &[&str], most: usize) -> String {
    (0..rng.random_range(0..=most)).map(|_| pieces[rng.random_range(0..pieces.len())]).collect()
}

/// The line and the cells of each row.
fn read(text: &[u8], separator: u8, end: LineEnd) -> Result<Vec<(u64, Cells)>, TableError> {
    let (mut rows, mut found) = (Rows::new(Trickle(text, 70_001)).unwrap(), Vec::new());
    while let Some(row) = rows.next(Cut { syntax: Syntax::Table(separator), end })? {
        if !row.bytes.is_empty() {
            found.push((row.line, row.cells().map(|cell| cell.to_vec()).collect()));
        }
    }
    Ok(found)
}

fn read_by_the_csv_crate(text: &[u8], separator: u8) -> Vec<Cells> {
    let reader =
        csv::ReaderBuilder::new().delimiter(separator).has_headers(false).flexible(true).from_reader(text);
    reader.into_byte_records().map(|row| row.unwrap().iter().map(<[u8]>::to_vec).collect()).collect()
}

#[test]
fn any_text_has_the_cells_that_the_csv_crate_finds_or_an_open_quote() {
    let mut compared = 0;
    for seed in seeds(2000) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let text = random_text(rng, &["a", "é", ";", ";", ",", "\"", "\"\"", " ", "\n", "\r\n", "\r"], 14);
        match read(text.as_bytes(), b';', LineEnd::Cr) {
            Ok(rows) => {
                let cells: Vec<_> = rows.into_iter().map(|(_, cells)| cells).collect();
                assert_eq!(cells, read_by_the_csv_crate(text.as_bytes(), b';'), "seed {seed}: {text:?}");
                compared += 1;
            }
            Err(error) => assert!(
                error.to_string().contains("not closed") && text.contains('"'),
                "seed {seed}: {error}"
            ),
        }
    }
    assert!(2 * compared >= seeds(2000).count() - 1);
}

#[test]
fn rows_cross_blocks_at_any_byte() {
    let rows = "\"a\"\"\r\n\";\"\"\r\n5\" b;\"c\"\r\n";
    for shift in 0..=rows.len() {
        let text = format!("{}\r\n{rows}end", "x".repeat(READ_BYTES - 2 - shift));
        let found = read(text.as_bytes(), b';', LineEnd::CrLf).unwrap();
        let (lines, cells): (Vec<_>, Vec<_>) = found.into_iter().unzip();
        assert!(cells == read_by_the_csv_crate(text.as_bytes(), b';'), "{shift}: {:?}", &cells[1..]);
        assert_eq!(lines, [1, 2, 4, 5], "{shift}");
    }
}

#[test]
fn what_the_csv_crate_writes_is_sorted_by_its_cells_and_comes_back_byte_for_byte() {
    for seed in seeds(6) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let (separator, long) = (b",;\t"[rng.random_range(0..3)], "long".repeat(200));
        let pieces = ["a", "B", "北", ",", ";", "\t", "\"", " ", "\n", "\r\n", "\0", "\x01", &long];
        let mut rows: Vec<[String; 3]> = (0..1000)
            .map(|at| [random_text(rng, &pieces, 6), random_text(rng, &pieces, 6), format!("{at:04}")])
            .collect();
        let write = |rows: &[[String; 3]]| {
            let mut builder = csv::WriterBuilder::new();
            builder.quote_style(
                [csv::QuoteStyle::Necessary, csv::QuoteStyle::Always][usize::from(seed % 2 == 0)],
            );
            let mut writer = builder.delimiter(separator).from_writer(Vec::new());
            rows.iter().try_for_each(|row| writer.write_record(row)).unwrap();
            String::from_utf8(writer.into_inner().unwrap()).unwrap()
        };
        let text = write(&rows);
        assert!(text.len() > READ_BYTES);
        rows.sort_by(|one, other| {
            one[1].cmp(&other[1]).then(other[0].cmp(&one[0])).then(one[2].cmp(&other[2]))
        });
        assert!(sorted(CSV, "2 1:r 3", &text) == write(&rows), "seed {seed}");
    }
}

#[test]
#[ignore = "slow"]
fn a_table_gives_one_result_in_every_form() {
    let names = ["Zoë", "tv 55\" wide", "Lee, Ann; Jr.", "two\nlines", "北京", "Zoë 2"];
    let notations = [
        ["1200.5", "-2", "30", "0.25", "1000000", "30"],
        ["1200,5", "-2", "30", "0,25", "1000000", "30"],
        ["1,200.50", "(2.00)", "$30.00", "25%", "1,000,000", "30"],
        ["1.200,50 €", "-2,00 €", "30,00 €", "0,25 €", "1.000.000,00 €", "30"],
        ["1\u{a0}200,5", "−2", "３０", ",25", "1 000 000", " 30 "],
        ["1.2005E+03", "-2e0", "+3E1", "2.5E-01", "10,00,000", "030"],
        [" $1,200.50 ", " $(2.00)", " $30.00 ", " $0.25 ", " $1,000,000.00 ", "$ 30"],
        ["R$ 1.200,50", "-R$ 2,00", "R$ 30,00", "R$ 0,25", "R$ 1.000.000,00", "R$ 30"],
        ["1 200,50 kr", "2,00- kr", "kr 30,-", "kr. 0,25", "1 000 000 kr.", "30,00"],
    ];
    let tops = ["", "Report\n\n", "Sales, 2024\nExported: today\n", "Amount|\n|\n"];
    for (numbers, top) in notations.iter().flat_map(|numbers| tops.map(|top| (numbers, top))) {
        for (separator, end) in [(",", "\n"), (";", "\r\n"), ("\t", "\r\n"), ("|", "\n"), (";", "\r")] {
            let quoted = |cell: &str| {
                let needs_quotes = cell.contains(separator) || cell.contains('\n');
                if needs_quotes { format!("\"{cell}\"") } else { cell.to_owned() }
            };
            let row = |at: usize| format!("{}{separator}{}{end}", quoted(names[at]), quoted(numbers[at]));
            let top = top.replace(", ", if separator == "," { " " } else { ", " });
            let top = format!("{top}Name| Amount\n").replace('|', separator).replace('\n', end);
            let rows = [0, 1, 5, 2, 3, 4].map(row);
            let text = format!("{top}{}{end}{separator}{end}{}", rows[..3].concat(), rows[3..].concat());
            let expected = format!("{top}{}", [1, 3, 2, 5, 0, 4].map(row).concat());
            assert_eq!(sorted(HEADED, "2:n", text.trim_end_matches(['\r', '\n'])), expected);
            for bytes in saved(&text) {
                assert_eq!(
                    run(HEADED, SORT, "AMOUNT:n name", &[&bytes]),
                    Ok((expected.clone(), String::new()))
                );
            }
        }
    }
}

#[test]
fn a_table_gives_one_result_in_every_code_page_and_keeps_its_bytes() {
    let tables = [
        ("windows-1252", "Größe", ["Ärger", "école", "ÉCOLE", "Zürich"], "€"),
        ("windows-1250", "Ilość", ["Kraków", "łódź", "ŁÓDŹ", "Wrocław"], "zł"),
        ("windows-1251", "Сумма", ["Казань", "москва", "МОСКВА", "Самара"], "€"),
        ("GBK", "金额", ["北京", "上海a", "上海A", "广州"], "元"),
        // The second byte of the first two is a letter of ASCII, and that of the last one a bar.
        ("Shift_JIS", "金額", ["ア", "ヂa", "ヂA", "ポスト"], "円"),
    ];
    for (name, column, cells, currency) in tables {
        let encoding: Encoding = name.parse().unwrap();
        let save = |text: &str| Encoder::new(encoding, false).encode(text.as_bytes()).unwrap().into_owned();
        for (kind, separator) in [(InputKind::Csv, ';'), (InputKind::Csv, '|'), (InputKind::Unknown, '\t')] {
            let rows = cells
                .iter()
                .zip([30, 4, 200, 1])
                .map(|(cell, n)| format!("{cell}{separator}{n} {currency}\r\n"));
            let text = format!("name{separator}{column}\r\n{}", rows.collect::<String>());
            for (purpose, by, lines) in [(SORT, &*format!("{column}:n"), 5), (UNIQUE, "name:f", 4)] {
                let (expected, _) = run(HEADED, purpose, by, &[text.as_bytes()]).unwrap();
                assert_eq!(expected.lines().count(), lines);
                let guessed = format!("the encoding is guessed to be {name}: --encoding names another");
                for (named, note) in [(None, guessed), (Some(encoding), String::new())] {
                    let reading = Reading { kind, encoding: named, ..HEADED };
                    let result = run_on_bytes(reading, purpose, by, &[&save(&text)]);
                    assert_eq!(result, Ok((expected.clone().into(), encoding, note)), "{text}");
                }
            }
        }
    }
}

#[test]
fn bytes_in_no_known_encoding_are_kept_with_a_note() {
    let late = ["a,1\n".repeat(READ_BYTES / 4).as_bytes(), b"b\xe4r,2\n"].concat();
    let bytes = Reading { encoding: Some(Encoding::Plain), ..CSV };
    for (reading, purpose, text, note) in [
        (
            CSV,
            SORT,
            &b"Zo\xc3\xab,1\nZo\xeb,2\n"[..],
            "line 2 is not UTF-8, and is read as bytes: --encoding names its encoding",
        ),
        (CSV, SORT, &late, "line 65537 is not UTF-8, and is read as bytes: --encoding names its encoding"),
        (bytes, SORT, b"Z\xfcrich,1\n", ""),
        (Reading::default(), Purpose::Lines, b"Z\xfcrich\n", ""),
        (
            Reading::default(),
            Purpose::Rows,
            b"Z\xfcrich\n",
            "this is not UTF-8, and is read as bytes: if it is text, try `--encoding windows-1252`",
        ),
    ] {
        let (result, encoding, notes) = run_on_bytes(reading, purpose, "", &[text]).unwrap();
        assert_eq!((result == text, encoding, &*notes), (true, Encoding::Plain, note));
    }
    let keying = Converter::new(CSV, SORT, Vec::new()).keying(Format::Csv, &b"a,1\n"[..]).unwrap();
    assert_eq!(keying.convert((1, b"b\xe4r,2\n"), (&mut 100, 0), &mut Tally::default()), None);
}

#[test]
fn several_inputs_keep_their_code_page_if_all_rows_fit_it() {
    let (ascii, western, unicode) = (&b"a,1\n"[..], &b"Z\xfcrich,2\n"[..], "北京,3\n".as_bytes());
    let encoding = |inputs: &[&[u8]]| run_on_bytes(CSV, SORT, "1", inputs).unwrap().1;
    assert_eq!([encoding(&[ascii, western]), encoding(&[western, ascii])], ["cp1252".parse().unwrap(); 2]);
    let named = Reading { encoding: "cp1252".parse().ok(), ..CSV };
    let marked = ["\u{feff}".as_bytes(), unicode].concat();
    assert_eq!(run_on_bytes(named, SORT, "1", &[western, &marked, western]).unwrap().1, Encoding::Plain);
}

#[test]
fn dates_give_one_order_in_every_notation() {
    const MONTHS: [&str; 12] =
        ["Jan", "févr.", "Mär", "April", "mei", "juin", "Jul", "ago", "Sept", "Okt", "Nov", "dic"];
    for seed in seeds(8) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut moments: Vec<[usize; 5]> = (0..30)
            .map(|_| [1998..2002, 1..13, 1..29, 0..24, 0..60].map(|range| rng.random_range(range)))
            .collect();
        // This one shows where the day is.
        moments.push([2000, 2, 29, 12, 0]);
        let notations: [fn([usize; 5]) -> String; 9] = [
            |[y, m, d, h, n]| format!("{m}/{d}/{y} {}:{n:02} {}", (h + 11) % 12 + 1, ["AM", "PM"][h / 12]),
            |[y, m, d, h, n]| format!("{d:02}.{m:02}.{y} {h:02}:{n:02}:00"),
            |[y, m, d, h, n]| format!("{d}/{m}/{:02} {h}:{n:02}", y % 100),
            |[y, m, d, h, n]| format!("{y}/{m}/{d} {h}:{n:02}"),
            |[y, m, d, h, n]| format!("{y}-{m:02}-{d:02}T{h:02}:{n:02}:00.000+01:00"),
            |[y, m, d, h, n]| format!("{d}-{}-{y} {h}:{n:02}", MONTHS[m - 1]),
            |[y, m, d, h, n]| format!("Monday, {} {d}th, {y}, {h}:{n:02}", MONTHS[m - 1]),
            |[y, m, d, h, n]| format!("{y}年{m}月{d}日 {h}:{n:02}"),
            |[y, m, d, h, n]| {
                format!("{y}. {m}. {d}. {} {}:{n:02}", ["오전", "오후"][h / 12], (h + 11) % 12 + 1)
            },
        ];
        let mut expected = moments.clone();
        expected.sort_unstable();
        for notation in notations {
            let table = |moments: &[[usize; 5]]| {
                moments
                    .iter()
                    .fold("day;n\n;1\n".to_owned(), |text, moment| text + &notation(*moment) + ";1\n")
            };
            assert_eq!(sorted(HEADED, "day:d", &table(&moments)), table(&expected), "seed {seed}");
        }
    }
}

#[test]
fn cells_are_sorted_by_their_value() {
    for (by, ascending) in [
        ("1:n", " $(12,500.00)|$-5| $-   | $5.00 | $1,200.00 "),
        ("1:n", "500,00-|(2,50) €|-0,5| -   € |0,5|5,-|6"),
        ("1:n", "(5)| -   |5%|\\1200"),
        ("1:d", "3/2/2022|12/31/2023|1/5/2024"),
        ("1:dr", "05.01.2024|31.12.2023|02.03.2022"),
        ("1:d", "1899-12-31|7-Mar-50|1.1.2000|7-Mar-49"),
        ("1:d", "12:05 AM|9:05|9:05:00,25|9:05:00.5|12:00 pm|1:00 PM"),
        ("1:d", "2024-01-01 01:00+02|2023-12-31T23:30Z|2023-12-31 19:00:00 -0500"),
    ] {
        let table = |cells: Vec<&str>| cells.join(";x\n") + ";x\n";
        let reading = Reading { separator: Some(b';'), ..CSV };
        assert_eq!(
            sorted(reading, by, &table(ascending.rsplit('|').collect())),
            table(ascending.split('|').collect())
        );
    }
    assert_eq!(
        sorted(LINES, "1-2:d", "1/2/2024 10:00\n1/2/2024 9:00\n12/31/2023\n"),
        "12/31/2023\n1/2/2024 9:00\n1/2/2024 10:00\n"
    );
    for cell in ["-", "$", "5+", "-5-", "(-5)", "$5 €", "5%%", "5 krona"] {
        assert!(!number::is_number(cell.as_bytes()), "{cell}");
    }
    for cell in [
        "2:1",
        "25:00",
        "13:00 PM",
        "1.2.3",
        "10.0.0.1",
        "Mar-22",
        "1 jui 2024",
        "1.200.000",
        "9:00 CET",
        "(1/2/2024)",
    ] {
        assert!(!date::is_date(cell.as_bytes()), "{cell}");
    }
}

#[test]
fn tabs_in_lines_separate_named_columns_and_are_refused_if_fields_would_differ() {
    let named = Reading { header: Some(true), ..Reading::default() };
    let result = run(named, SORT, "n:n", &[b"city\tn\nNew York\t20\nOslo\t3\n"]);
    assert_eq!(result, Ok(("city\tn\nOslo\t3\nNew York\t20\n".to_owned(), String::new())));
    assert_eq!(sorted(named, "b:n", "a b\tc\nx 20\ty\nz 3\ty\n"), "a b\tc\nz 3\ty\nx 20\ty\n");
    for (text, is_refused) in [
        ("New York\t20\nOslo\t3\n", true),
        ("\t20\tx\na\t3\tx\n", true),
        ("a\t1,5\nb\t1,25\n", true),
        ("a,\t20\tx y\nb\t3\tz\n", false),
        // The output of `word-count`.
        ("\"so\t20\n$5\t1\nend\"\t3\n", false),
    ] {
        let result = run(Reading::default(), SORT, "2:n", &[text.as_bytes()]);
        assert_eq!(result.err().map(|it| it.contains("--as csv")), is_refused.then_some(true), "{text}");
    }
}

#[test]
fn a_table_of_unknown_kind_is_read_as_lines_only_where_that_does_no_harm() {
    let headed = Reading { header: Some(true), ..Reading::default() };
    let late = format!("id,note\n{}2,\"call\nback\"\n", "1,paid\n".repeat(READ_BYTES / 4));
    let wide = format!("{}Stone, Inc,9\n", "Ann Lee,3\n".repeat(20));
    for (reading, by, text) in [
        (Reading::default(), "2", "Ann Lee;30\nBo Roe;4\n"),
        (Reading::default(), "2", "\"Ann \"\"A\"\" Lee\",30\nBo Roe,4\n"),
        (Reading::default(), "2", &wide),
        (Reading::default(), "2", "sep=:\nAnn Lee:30\n"),
        (Reading::default(), "2", "Sales report\nAnn Lee,3\nBo Roe,4\nCy Ng,5\nDi Wu,6\nThe end\n"),
        (headed, "2", "who, n\nAnn Lee, 3\n"),
        (headed, "n", "who,n\nAnn Lee,3\n"),
        (Reading::default(), "", "id,note\n2,\"call\nback\"\n1,paid\n"),
        (headed, "", &late),
    ] {
        assert!(refused(reading, by, text).contains("`--as csv` to read its cells, or `--as lines`"), "{by}");
    }
    assert_eq!(run_on_nodes(headed, SORT, "", &["id,note\n1,paid\n".to_owned()]), None);
    for (by, text) in [
        ("", "a,1\nb,2\n"),
        ("2", "10:00:00,123 INFO up\n10:00:01,456 WARN slow\n"),
        ("2", "{\"a\":1,\"b\": 2}\n{\"a\":1,\"b\": 3}\n"),
        ("2", "h a \"GET /?x=a,b\"\nh b \"GET /?x=c,d\"\n"),
        ("2", "Lee,Ann\t2\nRoe,Bo\t3\n"),
        ("2", "so a, then\nso b, too\n"),
    ] {
        assert_eq!(
            run(Reading::default(), SORT, by, &[text.as_bytes()]),
            Ok((text.to_owned(), String::new()))
        );
    }
}

#[test]
fn a_row_with_too_many_cells_is_refused_unless_the_table_is_ragged() {
    let rows = "Al,4\nBo,5,\nCy,6\nZoe,7,200\nZoe,8\n";
    for (reading, text) in [(HEADED, format!("name,n\n{rows}")), (CSV, format!("Ab,3\n{rows}"))] {
        assert!(refused(reading, "2:n", &text).starts_with("line 5: this row has more than 2 cells"));
        assert_eq!(sorted(Reading { is_ragged: true, ..reading }, "2:n", &text), text);
    }
    assert_eq!(sorted(CSV, "", rows), rows, "no column is shifted");
}

#[test]
fn an_empty_value_of_one_column_is_a_row() {
    assert_eq!(sorted(HEADED, "", "email\nb\n\"\"\n\na\n"), "email\n\"\"\na\nb\n");
}

#[test]
fn the_separator_and_the_header_are_found() {
    for (reading, by, text, expected) in [
        (CSV, "2:n", "a;30,1\nb;4,9\n", "b;4,9\na;30,1\n"),
        (CSV, "2:n", "Lee, Ann;30\nRoe, Bo;4\n", "Roe, Bo;4\nLee, Ann;30\n"),
        (CSV, "2:n", "a; b,30\nc; d,4\n", "c; d,4\na; b,30\n"),
        (CSV, "2:n", "a, 30\nb, 4\n", "b, 4\na, 30\n"),
        (CSV, "2:n", "7,300,1|2\n8,100,3|4\n", "8,100,3|4\n7,300,1|2\n"),
        (CSV, "2:n", "a;3,000,000\nb;4,00,000\n", "b;4,00,000\na;3,000,000\n"),
        (HEADED, "b:n", "a,b,c\n7,30,1;2\n8,4,3;4\n", "a,b,c\n8,4,3;4\n7,30,1;2\n"),
        (Reading { decimal: Some(b','), ..CSV }, "1:n", "-1,25\n-1,5\n", "-1,5\n-1,25\n"),
        (HEADED, "sum:n", "Report\n\nsum\n1,5\n1,25\n", "Report\n\nsum\n1,25\n1,5\n"),
        (HEADED, "1", "Report;;May\nwho;x;n\nz;y;5\na;b;7\n", "Report;;May\nwho;x;n\na;b;7\nz;y;5\n"),
        (CSV, "2:n", "sep=:\na:30\nb:4\n", "sep=:\nb:4\na:30\n"),
        (CSV, "2:n", "a,1\nb,\nc\nd,-1\n", "b,\nc\nd,-1\na,1\n"),
        (CSV, "2:g", "a,Inf\nb,1\nc,-inf\nd,info\n", "d,info\nc,-inf\nb,1\na,Inf\n"),
        (CSV, "", "\"b,b\",1\na,2\n", "a,2\n\"b,b\",1\n"),
        (HEADED, "n:n", "tags,n\nx;y,30\nv;w,4\n", "tags,n\nv;w,4\nx;y,30\n"),
        (HEADED, "1:n", "price\n4,9\n4,15\n", "price\n4,15\n4,9\n"),
        (HEADED, "2024:n", "who,2024\na,30\nb,4\n", "who,2024\nb,4\na,30\n"),
        (HEADED, "1", "who,what,\nz,y,x\nc,b,a\n", "who,what,\nc,b,a\nz,y,x\n"),
        (HEADED, "2:n", ",n\n0,30\n1,4\n", ",n\n1,4\n0,30\n"),
        (HEADED, "who:f", "who\nÉb\néa\n", "who\néa\nÉb\n"),
        (HEADED, "who", "who,n\n", "who,n\n"),
        (HEADED, "who", "", ""),
        (
            Reading { header: Some(true), ..LINES },
            "pid:n",
            "CMD  PID\nsh  30\nls 4\n",
            "CMD  PID\nls 4\nsh  30\n",
        ),
        (Reading { separator: Some(b':'), ..LINES }, "2:n", "\"a:30\nb:4\n", "b:4\n\"a:30\n"),
    ] {
        assert_eq!(sorted(reading, by, text), expected);
    }
}

#[test]
#[ignore = "slow"]
fn what_is_wrong_or_ambiguous_is_refused_with_its_line() {
    let late = format!("a;1.200\n{}c;1,5\n", "b;\n".repeat(READ_BYTES));
    for (reading, by, text, cause) in [
        (CSV, "2:n", "\"a\nb\",1\n\nc,n/a\n", "line 4: `n/a` is not a number"),
        (CSV, "2:n", "a,12 kg\n", "line 1: `12 kg` is not a number"),
        (CSV, "2:n", "a,\x1b[2J\n", "`\\u{1b}[2J`"),
        (CSV, "2:n", "a,\"1,200\"\nb,30\n", "`1,200` in line 1 may have a decimal mark"),
        (CSV, "2:n", "a;1.200\nb;30\n", "`1.200` in line 1 may have a decimal mark"),
        (CSV, "2:n", "a;1.5\nb;2,5\n", "line 2: `2,5` is not a number with the decimal mark `.`"),
        (CSV, "2:n", &late, "`1.200` in line 1 in doubt"),
        (CSV, "2:n", "a;$5\nb;€4\n", "line 2: `€4` cannot be compared"),
        (CSV, "2:n", "a;R$ 5\nb;$4\n", "with the amounts in R$"),
        (CSV, "2:n", "a,12/31/2023\n", "`12/31/2023` is not a number (`--by 2:d`"),
        (
            CSV,
            "2:d",
            "a,1/1/2024\nb,1/2/2024\n",
            "line 2: `1/2/2024` is a date with the day or the month first",
        ),
        (CSV, "2:d", "a,13/1/2024\nb,1/13/2024\n", "line 2: `1/13/2024` is not a date in the order dmy"),
        (CSV, "2:d", "a,2023-02-29\n", "`2023-02-29` is not a date of the calendar"),
        (CSV, "2:d", "a,9:00Z\nb,9:00\n", "line 2: `9:00` cannot be compared"),
        (CSV, "2:d", "a,9:00\nb,soon\n", "line 2: `soon` is not a date or a time"),
        (CSV, "3", "a;1\nb;2\n", "no record has a field 3"),
        (LINES, "2", "a;1\nb;2\n", "no record has a field 2"),
        (CSV, "1", "a;b,c\nd;e,f\n", "-t"),
        (CSV, "1", "a,1\n\"b,2\nc,3\n", "line 2: a quote"),
        (CSV, "1", "a,1\n\"b,2\n\"c,3\n", "line 2: a quote"),
        (CSV, "1", &format!("a,1\n\"{}", "b,2\n".repeat(1 << 19)), "line 2: a record is longer"),
        (HEADED, "size", "who,n\na,1\n", "no column is called `size`: the header has `who`, `n`"),
        (HEADED, "n", "n,n\na,1\n", "the columns 1 and 2"),
    ] {
        let error = refused(reading, by, text);
        assert!(error.contains(cause), "{cause}: {error}");
    }
    let (small, large) = ("b;30\n", "a;1.200\n");
    let with = |decimal| sorted(Reading { decimal: Some(decimal), ..CSV }, "2:n", &[small, large].concat());
    assert_eq!((with(b','), with(b'.')), ([small, large].concat(), [large, small].concat()));
    assert_eq!(sorted(CSV, "2:n", "a;1.200\nb;30,5\n"), "b;30,5\na;1.200\n");
    assert_eq!(sorted(CSV, "2:n", "b,30\na,1.200\n"), "a,1.200\nb,30\n");
}

#[test]
fn what_may_surprise_gets_a_note() {
    for (reading, by, text, expected) in [
        (HEADED, "1", "Title\nname,n\nZoe,3\n", "line 2 is read as the header"),
        (CSV, "2:g", "a,1\nb,n/a\nc,?\n", "`n/a` in line 2, 2 in all"),
        (CSV, "2", "a,12/31/2023\n", "dates such as `12/31/2023` are sorted as text: `--by 2:d`"),
        (CSV, "2:g", "a,7-Mar-2022\n", "`--by 2:d`"),
        (CSV, "", "2023/10/10,a\n2023/2/1,b\n", "`--by 1:d`"),
        (CSV, "2:d", "a,12/31/23\n", "the last two digits of a date are read as a year from 1950 to 2049"),
        (Reading { prefers_commas: true, ..CSV }, "2", "a;b,c\nd;e,f\n", "it is read with commas"),
    ] {
        let (_, notes) = run(reading, SORT, by, &[text.as_bytes()]).unwrap();
        assert!(notes.contains(expected), "{expected}: {notes}");
    }
    assert_eq!(run(CSV, SORT, "1 2", &[b"2024-01-31T09:00:00Z,09:30\n"]).unwrap().1, "");
}

#[test]
fn a_separator_or_header_in_doubt_is_never_chosen_in_silence() {
    for text in
        ["7,300,1;2\n8,100,3;4\n", "1, ann, red|blue\n2, bob, red|blue\n", "1, ann, a;b\n2, bob, a;b\n"]
    {
        assert!(refused(CSV, "2", text).ends_with("name the separator with -t"), "{text}");
    }
    let (_, notes) = run(HEADED, SORT, "1", &[b"Sales, first quarter\nwho,n\nz,5\na,7\n"]).unwrap();
    assert!(notes.starts_with("line 1 is read as the header; if it is line 2"), "{notes}");
    for (text, start) in [
        ("who,n\nz,5\n", "line 1 is `who,n`: give --header"),
        ("name,city\nzoe,Oslo\n", "line 1 is `name,city`"),
        ("1,2\n3,4\n", "line 1 is `1,2`"),
        ("Title\nname,day\nZoe,2024-01-31\n", "line 2 is `name,day`"),
    ] {
        assert!(refused(Reading { header: None, ..CSV }, "2:n", text).starts_with(start), "{text}");
    }
    assert_eq!(sorted(CSV, "1", "who,n\nz,5\na,7\n"), "a,7\nwho,n\nz,5\n");
}

#[test]
fn no_result_has_text_that_was_decoded_by_a_guess() {
    let table = &b"city,n\nZ\xfcrich,1\n"[..];
    let cells_of = |column: &str| {
        let converter = Converter::new(HEADED, Purpose::Cell, vec![column.parse().unwrap()]);
        converter
            .needing_characters(Characters::OfCells)
            .read(table, |_| true)
            .map_err(|error| error.to_string())
    };
    assert!(cells_of("city").unwrap_err().ends_with("`--encoding windows-1252`"));
    assert_eq!(cells_of("n"), Ok(()));
    let utf8 = "city,n\nKöln,2\n".as_bytes();
    for inputs in [[table, utf8], [utf8, table]] {
        assert!(run_on_bytes(HEADED, SORT, "n", &inputs).unwrap_err().ends_with("save all as UTF-8"));
    }
}

#[test]
fn text_in_no_known_encoding_is_neither_grouped_by_cells_nor_searched() {
    let late = ["a,1\n".repeat(READ_BYTES / 4).as_bytes(), b"K\xf6ln,2\n"].concat();
    let is_refused = |reading, characters| {
        let converter = || Converter::new(reading, Purpose::Rows, Vec::new()).needing_characters(characters);
        let error = converter().read(&late[..], |_| true).err().map(|error| error.to_string());
        let of_dataset =
            converter().takes_as_it_is(Format::Lines, &late[..]).err().map(|error| error.to_string());
        assert!(!reading.is_plain() || of_dataset == error, "{of_dataset:?}");
        error.inspect(|it| assert!(it.starts_with("line 65537: this is not UTF-8"), "{it}")).is_some()
    };
    let needs = [Characters::Unneeded, Characters::OfCells, Characters::OfAll];
    assert_eq!(needs.map(|it| is_refused(CSV, it)), [false, true, true]);
    assert_eq!(needs.map(|it| is_refused(LINES, it)), [false, false, true]);
    assert!(!is_refused(Reading { encoding: Some(Encoding::Plain), ..CSV }, Characters::OfAll));
}

#[test]
fn of_equal_keys_the_first_row_stays() {
    let text: &[u8] = b"z;1,0\nb;x\ny;2\na;1\nc;?\n";
    assert_eq!(run(CSV, UNIQUE, "2:g", &[text]).unwrap().0, "c;?\nb;x\nz;1,0\ny;2\n");
    let backwards = Purpose::Sort { stable: true, unique: false, reverse: true };
    assert_eq!(run(CSV, backwards, "2:g", &[text]).unwrap().0, "y;2\nz;1,0\na;1\nb;x\nc;?\n");
}

#[test]
#[ignore = "slow"]
fn nodes_give_the_result_and_the_notes_of_one_reader_or_give_up() {
    let (mut agreed, mut given_up) = (0, 0);
    for seed in seeds(1500) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut pick = |all: &[&'static str]| all[rng.random_range(0..all.len())];
        let (top, end) = (pick(&["", "\u{feff}", "Report\n\n", "sep=;\n"]), pick(&["\n", "\r\n"]));
        let by = pick(&["2:n", "2:g", "2:gr 1:f", "1", "", "1-2:r", "2:d"]);
        let numbers = if by == "2:d" {
            [pick(&["31.1.2024", "1/31/24"]), pick(&["", "2.3.2024", "2024-01-31 9:30"]), "4-Mar-2022"]
        } else {
            [pick(&["7", "1,5", "1.200", "$3", "kr (3)"]), pick(&["30", "", "-2", "n/a"]), "4"]
        };
        let oddities = ["13.1.24", "9:30Z", "2.5", "0,25", "1,200", "€1", "?", "1;2", "\"", "\"\n\""];
        let names = ["a", "B", "b", "\"x;y\"", "5\" z", ""];
        let mut text = format!("{top}who;n;x\n");
        for _ in 0..rng.random_range(8..40) {
            let cells = if rng.random_ratio(1, 50) { &oddities[..] } else { &numbers };
            text.extend([
                names[rng.random_range(0..6)],
                ";",
                cells[rng.random_range(0..cells.len())],
                ";x\n",
            ]);
            text.push_str(if rng.random_ratio(1, 20) { ";\n" } else { "" });
        }
        let text = text.replace('\n', end);
        let lines: Vec<&str> = text.split_inclusive('\n').collect();
        let blocks: Vec<String> = lines.chunks(rng.random_range(8..14)).map(<[&str]>::concat).collect();
        let (stable, unique, reverse) = rng.random();
        let kind = if rng.random_ratio(1, 5) { InputKind::Lines } else { InputKind::Csv };
        let reading = Reading { kind, separator: Some(b';'), ..HEADED };
        let purpose = Purpose::Sort { stable, unique, reverse };
        if let Some(result) = run_on_nodes(reading, purpose, by, &blocks) {
            assert_eq!(Ok(result), run(reading, purpose, by, &[text.as_bytes()]), "seed {seed}: {blocks:?}");
            agreed += 1;
        } else {
            given_up += 1;
        }
    }
    assert!(agreed + 1 >= given_up, "{agreed} and {given_up}");
}

#[test]
fn nodes_give_up_on_keys_that_take_too_much_memory() {
    let keying =
        Converter::new(CSV, SORT, vec!["1".parse().unwrap()]).keying(Format::Csv, &b"a,b\n"[..]).unwrap();
    let convert = |mut room| keying.convert((0, b"a,b\nc,d\n"), (&mut room, 5), &mut Tally::default());
    assert_eq!((convert(30).map(|records| records.len()), convert(29)), (Some(20), None));
}

#[test]
fn several_inputs_share_one_header() {
    let both = |other: &[u8]| run(HEADED, SORT, "n:n", &[b"who;n\na;30", b"", other]).map(|(text, _)| text);
    assert_eq!(both(b"\xef\xbb\xbfWho;N\r\nb;4\r\n").unwrap(), "who;n\nb;4\na;30\n");
    assert!(both(b"n;who\n4;b\n").unwrap_err().contains("header"));
    assert!(both(b"who,n\nb,4\n").unwrap_err().contains("separator"));
}

#[test]
fn lines_pass_as_they_are_but_for_their_ends() {
    let passed = |purpose, inputs: &[&[u8]]| run(LINES, purpose, "", inputs).unwrap().0;
    assert_eq!(passed(Purpose::Lines, &[b"a\n\nb\r\nc", b"d\r\ne"]), "a\n\nb\r\nc\nd\ne\n");
    assert_eq!(passed(Purpose::Lines, &[b"a\r\n\r\nb"]), "a\r\n\r\nb\r\n");
    assert_eq!(passed(Purpose::Rows, &[b"a\nb\r\nc\n"]), "a\nb\nc\n");
    let long = "a line\n".repeat(READ_BYTES / 2);
    assert!(passed(Purpose::Lines, &[long.as_bytes()]) == long);
}

#[test]
fn keys_made_here_give_the_order_that_nodes_give_plain_lines() {
    for seed in seeds(200) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let pieces = ["0", "1", "9", "-", "+", ".", " ", "\t", "a", "e"];
        let mut lines: Vec<String> = (0..30).map(|_| random_text(rng, &pieces, 8)).collect();
        lines.push("1 2".to_owned());
        let (key, numeric) = (["2", "1-2", "bytes:2-5"][rng.random_range(0..3)], rng.random());
        let text = lines.join("\n") + "\n";
        let order = Order { key: key.parse::<Key>().unwrap(), numeric, ..Order::default() };
        lines.sort_by_key(|line| {
            (order.key_of(Format::Lines, line.as_bytes(), &mut Vec::new()).to_vec(), line.clone())
        });
        let by = format!("{key}:{}", if numeric { "n" } else { "" });
        assert_eq!(sorted(LINES, &by, &text), lines.join("\n") + "\n", "seed {seed}");
    }
}

#[test]
fn lines_are_in_the_order_of_sort_with_f_and_g() {
    for (by, expected) in [
        ("1:g", "x nan -inf -1e60 -9e58 -1e3 -2 -.5e-9 0 1e-400 1e-60 1e-59 +2 10kg 1E2 9e57 1e58 inf"),
        ("1:f", "A a ab B b _"),
    ] {
        let lines = |words: Vec<&str>| words.join("\n") + "\n";
        assert_eq!(
            sorted(LINES, by, &lines(expected.rsplit(' ').collect())),
            lines(expected.split(' ').collect())
        );
    }
}

#[test]
fn programs_get_the_cell_the_number_or_the_words() {
    let records = |purpose, by: &str| {
        let mut converter =
            Converter::new(HEADED, purpose, by.split_whitespace().map(|by| by.parse().unwrap()).collect());
        let mut found = Vec::new();
        let each = |piece: Vec<u8>| {
            found.extend(
                Format::Records.records(&piece).map(|record| String::from_utf8(record.to_vec()).unwrap()),
            );
            true
        };
        converter.read(&b"who;n\n\"a\n\"\"b\";1,5E3\nc d;-0,02\ne;\n"[..], each).unwrap();
        found
    };
    assert_eq!(records(Purpose::Cell, "who"), ["\"a\n\"\"b\"", "c d", "e"]);
    assert_eq!(records(Purpose::Rank, ""), ["01500. \"a\n\"\"b\";1,5E3", "-0.02 c d;-0,02"]);
    assert_eq!(records(Purpose::Words, ""), ["a\n\"b 1,5E3 ", "c d -0,02 ", "e  "]);
}

#[test]
fn points_between_thousands_follow_other_columns_or_get_a_note() {
    let read = |text: &str| run(HEADED, SORT, "n:n", &[text.as_bytes()]).unwrap();
    let ids = |text: String| text.lines().skip(1).map(|row| &row[..1]).collect::<String>();
    let (guessed, learnt) = ("if points separate thousands, give `--decimal ,`", "of other columns");
    for (text, order, note) in [
        ("id,n\nb,1.200\nc,34.000\na,950\n", "bca", guessed),
        ("id,n\nb,1.200 €\nc,34.000 €\na,950 €\n", "bca", guessed),
        ("id,x,n\nb,\"5,25\",1.200\nc,,34.000\na,3,950\n", "abc", learnt),
        ("id;x;n\nb;5,25;1.200\nc;;34.000\na;3;950\n", "abc", learnt),
        ("id,x,n\nb,5.25,1.200\nc,,34.000\na,3,950\n", "bca", learnt),
        ("id,x,n\nb,5.25,\"1,200\"\na,3,950\n", "ab", learnt),
        // Addresses, text and columns that disagree show nothing.
        ("id,x,n\nb,192.168.100.200,1.200\na,,950\n", "ba", guessed),
        ("id,x,n\nb,\"1,2\",1.200\na,all,950\n", "ba", guessed),
        ("id,x,y,n\nb,\"1,2\",1.2,1.200\na,,,950\n", "ba", guessed),
        // The column itself shows its mark, or its order needs none.
        ("id,x,n\nb,\"5,25\",1.200\nc,1,34\na,2,0.125\n", "abc", ""),
        ("id,n\nb,34.000\na,1.200\n", "ab", ""),
    ] {
        let (sorted, notes) = read(text);
        assert_eq!(ids(sorted), order, "{text}");
        assert!(notes.contains(note) && notes.is_empty() == note.is_empty(), "{text}: {notes}");
        assert_eq!(run_on_nodes(HEADED, SORT, "n:n", &[text.to_owned()]), Some(read(text)), "{text}");
    }
}

#[test]
fn quotes_between_tabs_are_text_if_each_line_is_a_row() {
    let tabs = Reading { kind: InputKind::Tsv, ..HEADED };
    let read = |reading, text: &str| run(reading, SORT, "id:n", &[text.as_bytes()]).unwrap();
    let top = "id\ttitle\tyear\n";
    for rows in [
        ["1\tFashion 12\"\t1980\n", "2\tLow\t1977\n", "1e1\t\"Heroes\t1977\n"],
        ["1\tLow\t1977\n", "2\tLodger\t1979\n", "3\t\"Heroes\t1977\n"],
        ["1\tLow\t1977\n", "2\t\"Heroes\t12\"\n", "3\tLodger\t1979\n"],
    ] {
        for reading in [tabs, HEADED] {
            let (sorted, notes) = read(reading, &[top, rows[2], rows[1], rows[0]].concat());
            assert_eq!(sorted, [top, &rows.concat()].concat());
            assert!(notes.starts_with("quotes are read as text"), "{notes}");
        }
    }
    for cell in ["\"two\nlines\"", "\"a\tb\"", "\"say \"\"a\"\"\""] {
        let (first, second) = ("1\tLow\t1977\n", format!("2\t{cell}\t1977\n"));
        assert_eq!(
            read(tabs, &[top, &second, first].concat()),
            ([top, first, &second].concat(), String::new())
        );
    }
    let late =
        [top, &"2\tLow\t1977\n".repeat(READ_BYTES / 10), "4\t\"Heroes\t1977\n1\t12\"\t1980\n"].concat();
    assert!(refused(tabs, "id:n", &late).starts_with("line 26216: a quote joins this line with"));
}

#[test]
fn logs_are_sorted_by_their_times() {
    for (by, ascending) in [
        (
            "2-3:d",
            "h [31/Dec/2023:23:00:00 +0000]|h [05/Jan/2024:09:30:00 +0200]|h [05/Jan/2024:08:00:00 +0000]",
        ),
        ("2:d", "h [31/Dec/2023:23:00:00 +0000]|h [01/Feb/2024:08:00:00 +0000]"),
        ("1-3:d", "Feb 29 15:16:01 x|Jul  1 09:00:55 x|Jul 10 08:00:00 x|Aug 14 02:04:59 x"),
        ("1-3:d", "1/15/2024 12:10:00 AM|1/15/2024 9:30:00 AM|1/15/2024 1:00:00 PM"),
        ("1-3:d", "2024-01-06 01:00:00 +0900|2024-01-05 17:30:00 +0000|2024-01-05 13:00:00 -0500"),
        ("1-5:d", "[Sun Dec 31 23:00:00.5 2023]|[Fri Jan 05 09:30:00.1 2024]"),
        ("1-6:d", "Sun Dec 31 23:00:00 UTC 2023|Fri Jan  5 09:30:00 UTC 2024"),
        // Two dates stay two keys.
        ("1-2:d", "2024-1-5 2024-9-1|2024-1-5 2024-10-1|2024-1-10 2024-2-1"),
    ] {
        let lines = |lines: Vec<&str>| lines.join("\n") + "\n";
        assert_eq!(
            sorted(LINES, by, &lines(ascending.rsplit('|').collect())),
            lines(ascending.split('|').collect())
        );
    }
    let (_, notes) = run(LINES, SORT, "1-3:d", &[b"Jul  1 09:00:55\n"]).unwrap();
    assert!(notes.starts_with("dates without a year"), "{notes}");
}
