//! What each action does to a collection. An action that changes something has the same effect for ever.

use std::collections::BTreeSet;
use std::ops::Range;

use super::{
    Action, Collection, Edited, Edits, FEW, Fault, Head, MAX_RESULT_BYTES, NewId, Returned, Score, Span,
    When, order, split_id,
};
use crate::integer;
use crate::kind::{Kind, joined, push_string, strings, strings_at};

/// An element that is chosen at random counts as at least this many bytes of a result, which bounds the work.
const CHOSEN_BYTES: usize = 32;

/// What an action returns, and whether it has changed something.
type ActionResult = Result<(Returned, bool), Fault>;

impl Collection {
    /// Runs actions until one fails, and returns the result of the first. The result of a read has at most `most`
    /// bytes, or one element.
    pub fn run_all(&mut self, edits: &Edits, most: usize) -> Edited {
        let mut first = None;
        let mut has_changed = false;
        for (kind, action) in edits.iter() {
            let change = self.run(kind, action, most);
            let goes_on = change.is_ok();
            has_changed |= change.as_ref().is_ok_and(|(_, has_changed)| *has_changed);
            first.get_or_insert(change.map(|(returned, _)| returned));
            if !goes_on {
                break;
            }
        }
        Edited { result: first.unwrap_or(Err(Fault::WrongKind)), has_changed, exists: !self.is_absent() }
    }

    pub(super) fn run(&mut self, kind: Kind, action: Action<'_>, most: usize) -> ActionResult {
        if let Action::Clear = action {
            return removed(usize::from(!std::mem::replace(self, Self::new(kind)).is_absent()));
        }
        if self.is_absent() && self.kind != kind {
            *self = Self::new(kind);
        }
        if let Action::Find(names) | Action::Delete(names) | Action::Put { elements: names, .. } = action
            && strings(names).nth(8).is_some()
        {
            self.expect_more();
        }
        if self.kind == kind { self.change(action, most) } else { Err(Fault::WrongKind) }
    }

    fn change(&mut self, action: Action<'_>, most: usize) -> ActionResult {
        match (action, self.kind) {
            (Action::Take { reverse, count }, _) => {
                let ranks = part(0..self.len(), reverse, 0, count);
                let taken = self.whole(self.records.range(ranks.clone(), reverse), MAX_RESULT_BYTES)?;
                Ok((Returned { strings: taken.strings, ..number(self.len()) }, self.remove(ranks) > 0))
            }
            (Action::TakeRandom { seed, count }, _) => {
                let ranks = self.choose(seed, count, false, MAX_RESULT_BYTES)?;
                let taken = self.whole(self.at(&ranks), MAX_RESULT_BYTES)?;
                Ok((taken, self.remove_each(&ranks) > 0))
            }
            (Action::Remove { span, limit }, _) => {
                removed(self.remove(part(self.ranks(span, false), false, 0, limit)))
            }
            (Action::Keep(span), _) => {
                let kept = self.ranks(span, false);
                removed(self.remove(kept.end..self.len()) + self.remove(0..kept.start))
            }
            (Action::Delete(names), _) => {
                let at_once = if self.is_bulk(names) { self.delete_many(names) } else { None };
                removed(at_once.unwrap_or_else(|| strings(names).filter(|name| self.delete(name)).count()))
            }
            (Action::RemoveEqual { element, reverse, limit }, Kind::List) => {
                let mut ranks: Vec<_> =
                    self.positions(element, reverse, u64::MAX).take(size(limit)).collect();
                ranks.sort_unstable();
                removed(self.remove_each(&ranks))
            }
            (Action::Push { creates: false, .. } | Action::Insert { .. }, Kind::List) if self.is_absent() => {
                removed(0)
            }
            (Action::Push { elements, front, .. }, Kind::List) => {
                let at = if front { 0 } else { self.len() };
                self.records.splice(at..at, &joined(strings(elements)));
                Ok((number(self.len()), !elements.is_empty()))
            }
            (Action::Replace { .. } | Action::SetHead { creates: false, .. }, _) if self.is_absent() => {
                Err(Fault::NoSuchKey)
            }
            (Action::Replace { rank, element }, Kind::List) => {
                let rank = self.ranks(Span::Ranks(rank, rank), false).next().ok_or(Fault::NoSuchRank)?;
                self.records.splice(rank..rank + 1, &joined([element]));
                Ok((Returned::default(), true))
            }
            (Action::Insert { pivot, after, element }, Kind::List) => {
                let Some(rank) = self.positions(pivot, false, u64::MAX).next() else {
                    return Ok((number(-1), false));
                };
                let at = rank + usize::from(after);
                self.records.splice(at..at, &joined([element]));
                Ok((number(self.len()), true))
            }
            (Action::Put { elements, when, counts_changes }, Kind::Set | Kind::SortedSet | Kind::Hash) => {
                let before = self.len();
                let at_once = if self.is_bulk(elements) { self.put_many(elements, when) } else { None };
                let changed = at_once
                    .unwrap_or_else(|| strings(elements).filter(|element| self.put(element, when)).count());
                Ok((number(if counts_changes { changed } else { self.len() - before }), changed > 0))
            }
            (Action::Increment { name, by }, Kind::Hash) => {
                let value = self.find(name).map_or(Some(0), |(_, record)| integer(self.payload(record)));
                let sum = value.ok_or(Fault::NotAnInteger)?.checked_add(by).ok_or(Fault::Overflow)?;
                self.put(&joined([name, sum.to_string().as_bytes()]), When::default());
                Ok((number(sum), true))
            }
            (Action::AddScore { name, by, when }, Kind::SortedSet) => self.add_score(name, by, when),
            (Action::Append { creates: false, .. }, Kind::Stream) if self.is_absent() => {
                Ok((Returned::default(), false))
            }
            (Action::Append { id, fields, .. }, Kind::Stream) => self.append(id, fields),
            (Action::SetHead { last, added, deleted, .. }, Kind::Stream) => {
                self.set_head(last, added, deleted).map(|()| (Returned::default(), true))
            }
            _ => self.read(action, most).map(|returned| (returned, false)),
        }
    }

    fn read(&self, action: Action<'_>, most: usize) -> Result<Returned, Fault> {
        match action {
            Action::Count(span) => Ok(number(self.ranks(span, false).len())),
            Action::Range { span, reverse, skip, limit } => {
                let ranks = part(self.ranks(span, reverse), reverse, skip, limit);
                Ok(first(self.records.range(ranks, reverse).map(|record| self.element(record)), most))
            }
            Action::Find(names) => {
                let found = |(_, record)| [&[1], self.payload(record)].concat();
                whole(strings(names).map(|name| self.find(name).map_or_default(found)), most)
            }
            Action::Rank { name, reverse } => {
                Ok(self.find(name).map_or_else(Returned::default, |(rank, record)| {
                    let rank = if reverse { self.len() - 1 - rank } else { rank };
                    Returned { strings: joined([self.element(record)]), ..number(rank) }
                }))
            }
            Action::Positions { element, reverse, skip, limit, within } => {
                let ranks = self.positions(element, reverse, within).skip(size(skip)).take(size(limit));
                whole(ranks.map(|rank| (rank as u64).to_be_bytes()), most)
            }
            Action::Random { seed, count, repeats, with_values } => {
                let ranks = self.choose(seed, count, repeats, most)?;
                let elements = self.at(&ranks).map(|record| self.element(record));
                let only_fields = self.kind == Kind::Hash && !with_values;
                whole(elements.map(|it| if only_fields { &it[..strings_at(it, 1)] } else { it }), most)
            }
            Action::Scan { cursor, count } => self.scan(cursor, count, most),
            Action::Flat if self.fits(most) => Ok(Returned { number: None, strings: self.flat() }),
            Action::Flat => Err(Fault::TooLong),
            Action::Head => Ok(Returned { strings: joined([self.head.encode()]), ..number(self.len()) }),
            _ => Err(Fault::WrongKind),
        }
    }

    /// The id of a stream's last element.
    pub(crate) fn last_id(&self) -> Option<u128> {
        self.records.last().filter(|_| self.kind == Kind::Stream).map(|last| split_id(last).0)
    }

    /// The value of a hash's field, or the score of a sorted set's member; empty for other kinds.
    fn payload<'a>(&self, record: &'a [u8]) -> &'a [u8] {
        match self.kind {
            Kind::Hash => strings(self.element(record)).nth(1).unwrap_or_default(),
            Kind::SortedSet => &record[..Score::BYTES],
            Kind::String | Kind::List | Kind::Set | Kind::Stream => &[],
        }
    }

    pub(super) fn ranks(&self, span: Span<'_>, reverse: bool) -> Range<usize> {
        let len = self.len();
        match span {
            Span::Ranks(first, last) => {
                let end = i64::try_from(len).unwrap_or(i64::MAX);
                let within = |rank: i64, more: i64| {
                    let rank = if rank < 0 { end + rank } else { rank };
                    u64::try_from(rank.saturating_add(more)).map_or(0, size).min(len)
                };
                let from = within(first, 0);
                let until = within(last, 1);
                match (from < until, reverse) {
                    (false, _) => 0..0,
                    (true, false) => from..until,
                    (true, true) => len - until..len - from,
                }
            }
            Span::Between { from, until, by_name } => {
                // Names may be in no order. The result must not depend on the tree's shape then, which replicas don't share.
                let rank = |bound: &[u8]| {
                    let mut ranks = 0..len;
                    while !ranks.is_empty() {
                        let middle = ranks.start.midpoint(ranks.end);
                        let record = self.records.get(middle).unwrap_or_default();
                        let is_below =
                            (if by_name { self.name(record) } else { self.element(record) }) < bound;
                        ranks = if is_below { middle + 1..ranks.end } else { ranks.start..middle };
                    }
                    ranks.start
                };
                let from = rank(from);
                from..until.map_or(len, rank).max(from)
            }
        }
    }

    fn at<'a>(&'a self, ranks: &'a [usize]) -> impl Iterator<Item = &'a [u8]> {
        ranks.iter().filter_map(|rank| self.records.get(*rank))
    }

    fn whole<'a>(&self, records: impl Iterator<Item = &'a [u8]>, most: usize) -> Result<Returned, Fault> {
        whole(records.map(|record| self.element(record)), most)
    }

    pub(super) fn positions(
        &self,
        element: &[u8],
        reverse: bool,
        within: u64,
    ) -> impl Iterator<Item = usize> {
        let all = self.records.range(0..self.len(), reverse).take(size(within)).enumerate();
        all.filter(move |(_, other)| *other == element)
            .map(move |(at, _)| if reverse { self.len() - 1 - at } else { at })
    }

    /// Random ranks. Without repeats, they ascend.
    fn choose(&self, mut seed: u64, count: u64, repeats: bool, most: usize) -> Result<Vec<usize>, Fault> {
        let len = self.len();
        let count = if repeats && len > 0 { size(count) } else { size(count).min(len) };
        if count > most / CHOSEN_BYTES {
            return Err(Fault::TooLong);
        }
        // SplitMix64 (Steele, Lea and Flood, 2014): a library's generator may change, and the log must not.
        let mut below = |end: usize| {
            seed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mixed = (seed ^ (seed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            size((mixed ^ (mixed >> 31)) % end as u64)
        };
        if repeats {
            return Ok((0..count).map(|_| below(len)).collect());
        }
        // Floyd's algorithm.
        let mut chosen = BTreeSet::new();
        for highest in len - count..len {
            if !chosen.insert(below(highest + 1)) {
                chosen.insert(highest);
            }
        }
        Ok(chosen.into_iter().collect())
    }

    /// A page ends between two positions of [`order`], so it doesn't matter what changes before the next one.
    fn scan(&self, cursor: u64, count: u64, most: usize) -> Result<Returned, Fault> {
        let by_name = self.index.as_ref().or((self.kind == Kind::Set).then_some(&self.records));
        let is_short = self.len() <= FEW && self.fits(most / 2);
        let Some(by_name) = by_name.filter(|_| !is_short) else {
            return self.whole(self.records.iter(), most);
        };
        let position = |entry: &[u8]| {
            u64::from(order(if self.index.is_some() { Score::split(entry).1 } else { entry }).0)
        };
        let from = by_name.partition_point(|entry| position(entry) < cursor);
        let mut found = Vec::new();
        let mut bytes = 0;
        let mut last = cursor;
        for entry in by_name.range(from..by_name.len(), false) {
            let record =
                if self.index.is_some() { self.records.get(self.rank_by_index(entry)) } else { Some(entry) };
            bytes += record.map_or(0, <[u8]>::len) + CHOSEN_BYTES;
            if !found.is_empty() && position(entry) > last && (found.len() >= size(count) || bytes > most / 2)
            {
                return Ok(Returned {
                    strings: self.whole(found.into_iter(), most)?.strings,
                    ..number(position(entry))
                });
            }
            found.extend(record);
            last = position(entry);
        }
        self.whole(found.into_iter(), most)
    }

    /// Whether an action on these names or elements is faster in one pass.
    fn is_bulk(&self, named: &[u8]) -> bool {
        matches!(self.kind, Kind::Set | Kind::SortedSet | Kind::Hash) && strings(named).nth(FEW).is_some()
    }

    fn delete(&mut self, name: &[u8]) -> bool {
        let Some((rank, _)) = self.find(name) else { return false };
        if self.kind == Kind::Stream {
            self.head.deleted = self.head.deleted.max(split_id(name).0);
        }
        self.remove(rank..rank + 1) > 0
    }

    /// Converts an element to its stored record; `None`: it is not valid for this kind. A hash's field gets `number`,
    /// which orders the fields.
    pub(super) fn record_of(&self, element: &[u8], number: impl FnOnce() -> Score) -> Option<Vec<u8>> {
        match self.kind {
            Kind::Hash if strings(element).count() == 2 => Some(number().with(&joined(strings(element)))),
            Kind::Set => Some(element.to_vec()),
            Kind::SortedSet if element.len() >= Score::BYTES => Some(element.to_vec()),
            _ => None,
        }
    }

    /// Adds or replaces an element. Returns whether it was written.
    fn put(&mut self, element: &[u8], when: When) -> bool {
        let Some(mut record) = self.record_of(element, || self.next_number()) else { return false };
        let old = self.find(self.name(&record));
        if !when.allows(old.map(|(_, old)| old), &record) {
            return false;
        }
        match old {
            Some((rank, old)) if self.kind == Kind::Hash => {
                // The field keeps its position.
                record[..Score::BYTES].copy_from_slice(&old[..Score::BYTES]);
                self.records.splice(rank..rank + 1, &joined([record]));
            }
            Some((_, old)) if old == record => return false,
            Some((rank, _)) => {
                self.remove(rank..rank + 1);
                self.insert(&record);
            }
            None => self.insert(&record),
        }
        true
    }

    fn add_score(&mut self, name: &[u8], by: f64, when: When) -> ActionResult {
        let old = self.find(name).map(|(_, record)| record);
        let sum = old.map_or(0.0, |old| Score::split(old).0.number()) + by;
        if sum.is_nan() && when.exists.is_none_or(|exists| exists == old.is_some()) {
            return Err(Fault::NotANumber);
        }
        let element = Score::of(sum).with(name);
        if !when.allows(old, &element) {
            return Ok((Returned::default(), false));
        }
        Ok((Returned { number: None, strings: joined([&element]) }, self.put(&element, when)))
    }

    fn append(&mut self, id: NewId, fields: &[u8]) -> ActionResult {
        let next = self.head.last.checked_add(1).ok_or(Fault::NoMoreIds)?;
        let id = match id {
            NewId::From(ms) => next.max(u128::from(ms) << 64),
            NewId::Within(ms) if next >> 64 == u128::from(ms) => next,
            NewId::Within(ms) => u128::from(ms) << 64,
            NewId::Exactly(id) => id,
        };
        if id < next {
            return Err(Fault::IdTooLow);
        }
        self.head.last = id;
        self.head.added = self.head.added.saturating_add(1);
        let id = id.to_be_bytes();
        self.records.splice(self.len()..self.len(), &joined([[&id, fields].concat()]));
        Ok((Returned { number: None, strings: joined([id]) }, true))
    }

    fn set_head(&mut self, last: u128, added: Option<u64>, deleted: Option<u128>) -> Result<(), Fault> {
        let head = Head {
            last,
            added: added.unwrap_or(self.head.added),
            deleted: deleted.unwrap_or(self.head.deleted),
        };
        if last < self.head.deleted {
            return Err(Fault::BelowDeleted);
        }
        if self.last_id().is_some_and(|id| last < id) {
            return Err(Fault::BelowLast);
        }
        if size(head.added) < self.len() {
            return Err(Fault::TooFewAdded);
        }
        self.head = head;
        Ok(())
    }
}

impl When {
    pub(super) fn allows(self, old: Option<&[u8]>, new: &[u8]) -> bool {
        let moves_so = |(higher, old): (bool, &[u8])| if higher { new > old } else { new < old };
        self.exists.is_none_or(|exists| exists == old.is_some()) && self.higher.zip(old).is_none_or(moves_so)
    }
}

pub(super) fn size(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

fn number(number: impl TryInto<i64>) -> Returned {
    Returned { number: number.try_into().ok(), strings: Vec::new() }
}

#[expect(clippy::unnecessary_wraps, reason = "it is the result of an action")]
fn removed(count: usize) -> ActionResult {
    Ok((number(count), count > 0))
}

/// At most `limit` of these ranks after the first `skip`, from either end.
fn part(ranks: Range<usize>, reverse: bool, skip: u64, limit: u64) -> Range<usize> {
    let skip = size(skip).min(ranks.len());
    let count = size(limit).min(ranks.len() - skip);
    if reverse {
        ranks.end - skip - count..ranks.end - skip
    } else {
        ranks.start + skip..ranks.start + skip + count
    }
}

/// As many elements as fit, but at least one; and their number, if that is not all.
fn first(elements: impl Iterator<Item = impl AsRef<[u8]>>, most: usize) -> Returned {
    let mut strings = Vec::new();
    for (count, element) in elements.enumerate() {
        if count > 0 && strings.len() + element.as_ref().len() > most {
            return Returned { strings, ..number(count) };
        }
        push_string(&mut strings, element.as_ref());
    }
    Returned { number: None, strings }
}

fn whole(elements: impl Iterator<Item = impl AsRef<[u8]>>, most: usize) -> Result<Returned, Fault> {
    Some(first(elements, most)).filter(|returned| returned.number.is_none()).ok_or(Fault::TooLong)
}
