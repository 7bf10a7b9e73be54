//! Dates and times in cells, as spreadsheets write them in any country.
//!
//! `31.12.2023` shows that the days of its column come first, `01.02.2024` doesn't. Such a date is an error, unless
//! another cell or the user has told the order.

use std::fmt;
use std::str::FromStr;

use chrono::{FixedOffset, NaiveDate, NaiveTime};
use serde::{Deserialize, Serialize};

use super::{DateError, ParseDateOrderError, RowError, shown};
use roundtable_core::text::narrow;

/// Most bytes of a date with its time.
const MAX_DATE_BYTES: usize = 80;
/// The earliest year that two digits mean, as on Windows.
const FIRST_SHORT_YEAR: u32 = 1950;
/// The year of a date that has none: a leap year before all others.
const NO_YEAR: u32 = 4;

/// In English, German, French, Spanish, Portuguese, Italian and Dutch. Three or more of the first letters will do.
const MONTHS: [&str; 12] = [
    "january januar jänner janvier enero janeiro gennaio januari",
    "february februar février febrero fevereiro febbraio februari",
    "march märz mrz mars marzo março maart mrt",
    "april avril abril aprile",
    "may mai mayo maio maggio mei",
    "june juni juin junio junho giugno",
    "july juli juillet julio julho luglio",
    "august août agosto augustus",
    "september septembre septiembre setembro settembre",
    "october oktober octobre octubre outubro ottobre",
    "november novembre noviembre novembro",
    "december dezember décembre diciembre dezembro dicembre",
];
/// Words that add nothing to a date.
const FILLERS: &str = "t de st nd rd th 年 月 日 년 월 일 mon monday tue tuesday wed wednesday thu thursday fri friday \
                       sat saturday sun sunday";
const BEFORE_NOON: [&str; 5] = ["am", "a.m.", "上午", "午前", "오전"];
const AFTER_NOON: [&str; 5] = ["pm", "p.m.", "下午", "午後", "오후"];

/// The order of day, month and year.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DateOrder {
    /// Day, month, year.
    Dmy,
    /// Month, day, year.
    Mdy,
    /// Year, month, day.
    Ymd,
}

impl FromStr for DateOrder {
    type Err = ParseDateOrderError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = [Self::Dmy, Self::Mdy, Self::Ymd]
            .into_iter()
            .find(|order| order.to_string() == text.to_lowercase());
        found.ok_or(ParseDateOrderError)
    }
}

impl fmt::Display for DateOrder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Dmy => "dmy",
            Self::Mdy => "mdy",
            Self::Ymd => "ymd",
        })
    }
}

/// How the dates of one key are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DateNotation {
    /// The order, once known, in dates that have neither a month's name nor a leading four-digit year.
    pub order: Option<DateOrder>,
    /// Whether the times have a zone, once there was one.
    has_zones: Option<bool>,
    has_short_years: bool,
    /// Nodes don't report this, so they give up at such a date.
    #[serde(skip)]
    lacks_years: bool,
}

impl DateNotation {
    /// Learns the order from a cell that will be read later.
    pub(super) fn look_at(&mut self, cell: &[u8]) {
        let mut trial = Self::default();
        if self.order.is_none() && trial.read(cell).is_ok() {
            self.order = trial.order;
        }
    }

    /// Returns bytes that sort like the moment in a cell. A date alone means its midnight.
    ///
    /// # Errors
    /// If the cell is no date, can be read in two ways, or is written in another way than those before it.
    pub(super) fn read(&mut self, cell: &[u8]) -> Result<[u8; 12], RowError> {
        let wrong = |cause| RowError::Date { cell: shown(cell), cause };
        let written = DateParts::of(cell).ok_or_else(|| wrong(DateError::Malformed))?;
        let date = match (written.fixed_order(), self.order) {
            (Some(DateOrder::Dmy), Some(DateOrder::Ymd)) if written.has_short_year() => {
                written.date(DateOrder::Ymd)
            }
            (Some(order), _) | (_, Some(order)) => written.date(order),
            (None, None) => match (written.date(DateOrder::Dmy), written.date(DateOrder::Mdy)) {
                (Some(one), Some(other)) if one == other => Some(one),
                (Some(_), Some(_)) => return Err(wrong(DateError::AmbiguousOrder)),
                (None, None) => None,
                (day_first, month_first) => {
                    self.order = Some(if day_first.is_some() { DateOrder::Dmy } else { DateOrder::Mdy });
                    day_first.or(month_first)
                }
            },
        };
        let date = date.ok_or_else(|| match self.order.filter(|_| written.fixed_order().is_none()) {
            Some(order) => wrong(DateError::OtherOrder(order)),
            None => wrong(DateError::NotInCalendar),
        })?;
        let has_zone = written.zone.is_some();
        if written.time.is_some() && *self.has_zones.get_or_insert(has_zone) != has_zone {
            return Err(wrong(DateError::MixedZones));
        }
        self.has_short_years |= written.has_short_year();
        self.lacks_years |= written.lacks_year;
        let moment = date.and_time(written.time.unwrap_or_default()).and_utc();
        let seconds = moment.timestamp() - written.zone.map_or(0, |zone| i64::from(zone.local_minus_utc()));
        let mut key = [0; 12];
        key[..8].copy_from_slice(&(seconds ^ i64::MIN).to_be_bytes());
        key[8..].copy_from_slice(&moment.timestamp_subsec_nanos().to_be_bytes());
        Ok(key)
    }

    /// What the user should know about the dates since the last call.
    pub(super) fn notes(&mut self) -> impl Iterator<Item = String> {
        let which = if self.order == Some(DateOrder::Ymd) { "first" } else { "last" };
        let short = std::mem::take(&mut self.has_short_years).then(|| {
            let last = FIRST_SHORT_YEAR + 99;
            format!("the {which} two digits of a date are read as a year from {FIRST_SHORT_YEAR} to {last}")
        });
        let lacking = std::mem::take(&mut self.lacks_years).then(|| {
            "dates without a year are sorted from January to December, before all others".to_owned()
        });
        short.into_iter().chain(lacking)
    }
}

/// Whether a cell is a date or a time, with the day or the month first.
pub(super) fn is_date(cell: &[u8]) -> bool {
    let reads = |order| DateNotation { order: Some(order), ..DateNotation::default() }.read(cell).is_ok();
    DateParts::of(cell).is_some() && (reads(DateOrder::Dmy) || reads(DateOrder::Mdy))
}

/// Whether a text has the parts of one date, one time, or both.
pub(super) fn is_one_moment(text: &[u8]) -> bool {
    DateParts::of(text).is_some()
}

/// Whether dates like this one are in order as text: the year comes first, and all numbers have their full length.
pub(super) fn sorts_as_text(date: &[u8]) -> bool {
    let mut lengths = date.split(|byte| !byte.is_ascii_digit()).map(<[u8]>::len).filter(|length| *length > 0);
    let begins_well = lengths.next() == Some(4) || date.get(2) == Some(&b':');
    let has_words =
        String::from_utf8_lossy(date).contains(|c: char| c.is_alphabetic() && !"TZUC年月日".contains(c));
    begins_well && !has_words && lengths.take(5).all(|length| length > 1)
}

/// The parts of a cell.
#[derive(Default)]
struct DateParts {
    /// The numbers of the date, each with its count of digits. None if there is only a time.
    numbers: Vec<(u32, usize)>,
    /// The month, if it has a name. It is then the second of the numbers.
    month: Option<u32>,
    time: Option<NaiveTime>,
    zone: Option<FixedOffset>,
    lacks_year: bool,
}

impl DateParts {
    fn of(cell: &[u8]) -> Option<Self> {
        let cell = str::from_utf8(cell.trim_ascii()).ok().filter(|cell| cell.len() <= MAX_DATE_BYTES)?;
        // Logs put their times in brackets.
        let cell = cell.trim_start_matches('[').trim_end_matches(']');
        let mut text: String = cell.chars().map(narrow).flat_map(char::to_lowercase).collect();
        let mut written = Self::default();
        if text.contains(':') {
            written.take_time(&mut text)?;
        }
        let mut rest = text.as_str();
        loop {
            rest = rest.trim_start_matches([' ', ',', '.', '/', '-']);
            let Some(first) = rest.chars().next() else { break };
            let end =
                rest.find(
                    |c: char| if first.is_ascii_digit() { !c.is_ascii_digit() } else { !c.is_alphabetic() },
                );
            let word;
            (word, rest) = rest.split_at(end.unwrap_or(rest.len()));
            if first.is_ascii_digit() {
                written.numbers.push((word.parse().ok()?, word.len()));
            } else if !FILLERS.split(' ').any(|filler| filler == word)
                && written.month.replace(month(word)?).is_some()
            {
                return None;
            }
        }
        if let Some(month) = written.month {
            written.numbers.insert(written.numbers.len().min(1), (month, 2));
            // As in syslog: `Jul  1 09:00:55`.
            written.lacks_year = written.numbers.len() == 2 && written.time.is_some();
            written.numbers.extend(written.lacks_year.then_some((NO_YEAR, 4)));
        }
        (written.numbers.len() == 3 || written.numbers.is_empty() && written.time.is_some())
            .then_some(written)
    }

    /// Reads the time at the end of a text, and removes it.
    fn take_time(&mut self, text: &mut String) -> Option<()> {
        let mut take = |words: [&str; 5]| {
            let found = words.iter().find_map(|word| text.find(word).map(|at| at..at + word.len()));
            found.map(|range| text.replace_range(range, " ")).is_some()
        };
        let half_day = take(BEFORE_NOON).then_some(0).or_else(|| take(AFTER_NOON).then_some(12));
        let colon = text.find(':')?;
        let start = text[..colon].trim_end_matches(|c: char| c.is_ascii_digit()).len();
        // Web servers write a colon after the year: `05/Jan/2024:09:30:00`.
        let mut time = text.split_off(if colon - start == 4 { colon + 1 } else { start });
        text.truncate(colon.min(text.len()));
        // `date` writes the year last: `Jan 5 09:30:00 UTC 2024`.
        let is_year = |word: &str| word.len() == 4 && word.bytes().all(|byte| byte.is_ascii_digit());
        if let Some(space) = time.rfind(' ').filter(|space| is_year(&time[space + 1..])) {
            text.push_str(&time.split_off(space));
        }
        let end = time.find(|c: char| !c.is_ascii_digit() && !":.,".contains(c)).unwrap_or(time.len());
        let (clock, zone) = time.split_at(end);
        let (hour, rest) = clock.split_once(':')?;
        let hour = match (hour.parse::<u8>().ok()?, half_day) {
            (hour, None) => hour,
            (hour @ 0..=12, Some(start)) => start + hour % 12,
            _ => return None,
        };
        // A ratio such as 2:1 is no time.
        rest.get(..2).filter(|minutes| minutes.bytes().all(|byte| byte.is_ascii_digit()))?;
        self.time = Some(format!("{hour}:{}", rest.replace(',', ".")).parse().ok()?);
        self.zone = match zone.trim() {
            "" => None,
            "z" | "utc" | "gmt" => FixedOffset::east_opt(0),
            hours if hours.len() == 3 => Some(format!("{hours}00").parse().ok()?),
            offset if offset.len() <= 6 => Some(offset.parse().ok()?),
            _ => return None,
        };
        Some(())
    }

    /// The order that the cell itself shows.
    fn fixed_order(&self) -> Option<DateOrder> {
        match self.numbers[..] {
            [] | [(_, 4), ..] => Some(DateOrder::Ymd),
            _ => self.month.map(|_| DateOrder::Dmy),
        }
    }

    fn has_short_year(&self) -> bool {
        matches!(self.numbers[..], [(_, ..4), _, (_, ..4)])
    }

    /// `None`: it is no date in this order.
    fn date(&self, order: DateOrder) -> Option<NaiveDate> {
        let ((year, year_digits), (month, ..=2), (day, ..=2)) = (match (order, &self.numbers[..]) {
            (DateOrder::Dmy, &[day, month, year])
            | (DateOrder::Mdy, &[month, day, year])
            | (DateOrder::Ymd, &[year, month, day]) => (year, month, day),
            _ => return Some(NaiveDate::default()),
        }) else {
            return None;
        };
        let year = match year_digits {
            2 => FIRST_SHORT_YEAR + (year + 100 - FIRST_SHORT_YEAR % 100) % 100,
            4 => year,
            _ => return None,
        };
        NaiveDate::from_ymd_opt(year.try_into().ok()?, month, day)
    }
}

/// The only month whose name begins with this word, counted from 1.
fn month(word: &str) -> Option<u32> {
    let begins =
        |names: &str| word.chars().count() >= 3 && names.split(' ').any(|name| name.starts_with(word));
    let mut found = (1..).zip(MONTHS).filter(|(_, names)| begins(names));
    found.next().filter(|_| found.next().is_none()).map(|(month, _)| month)
}
