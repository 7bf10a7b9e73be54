//! The bound of keys, values and names that a request takes over.

/// A key, value or name: anything that is `Into<Vec<u8>>`, such as `&str`, `String` or `&[u8]`, and also `&String` and
/// `&Vec<u8>`. An owned value is not copied.
///
/// The compiler infers `How`. It only keeps the implementations apart.
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't be a key, value or name",
    label = "expected text or bytes, such as `&str`, `&String`, `&[u8]` or `Vec<u8>`",
    note = "give a number with `.to_string()`, and store your own types with `client.json::<T>()`"
)]
pub trait IntoBytes<How> {
    /// The bytes of a value. It is no method, so it collides with none of yours.
    fn bytes_of(value: Self) -> Vec<u8>;
}

/// Marks the types that are `Into<Vec<u8>>`.
#[derive(Debug)]
pub enum Owned {}

/// Marks the references that are not.
#[derive(Debug)]
pub enum Borrowed {}

#[diagnostic::do_not_recommend]
impl<T: Into<Vec<u8>>> IntoBytes<Owned> for T {
    fn bytes_of(value: Self) -> Vec<u8> {
        value.into()
    }
}

impl IntoBytes<Borrowed> for &String {
    fn bytes_of(value: Self) -> Vec<u8> {
        value.as_bytes().to_vec()
    }
}

impl IntoBytes<Borrowed> for &Vec<u8> {
    fn bytes_of(value: Self) -> Vec<u8> {
        value.clone()
    }
}

pub(crate) fn bytes_of<How>(value: impl IntoBytes<How>) -> Vec<u8> {
    IntoBytes::bytes_of(value)
}

/// A key with its value, for [`Client::put_many`](crate::Client::put_many): a tuple of two [`IntoBytes`], or a reference to
/// a tuple of text or bytes. The compiler infers `K` and `V`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't be a key with its value",
    label = "expected a tuple of text or bytes, such as `(&str, String)`, or a reference to one"
)]
pub trait IntoPair<K, V> {
    /// The bytes of the key, and those of the value.
    fn bytes_of(pair: Self) -> (Vec<u8>, Vec<u8>);
}

impl<K, V, Key: IntoBytes<K>, Value: IntoBytes<V>> IntoPair<K, V> for (Key, Value) {
    fn bytes_of((key, value): Self) -> (Vec<u8>, Vec<u8>) {
        (bytes_of(key), bytes_of(value))
    }
}

impl<Key: AsRef<[u8]>, Value: AsRef<[u8]>> IntoPair<Borrowed, Borrowed> for &(Key, Value) {
    fn bytes_of((key, value): Self) -> (Vec<u8>, Vec<u8>) {
        (key.as_ref().to_vec(), value.as_ref().to_vec())
    }
}
