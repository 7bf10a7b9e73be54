//! Typed values, and what a mirror of them tells.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::*;

/// What a value comes back as; `None`: it was refused.
async fn read_back<T: Serialize + DeserializeOwned + 'static>(client: &Client, value: T) -> Option<T> {
    let values = client.json::<T>();
    match values.put("k", &value).await {
        Ok(_) => Some(values.get("k").await.unwrap().unwrap()),
        Err(KeyError { kind: KeyErrorKind::Json(_), .. }) => None,
        Err(error) => panic!("{error}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_value_comes_back_as_it_was_written_or_is_refused() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Shape {
        Point { x: Option<f32> },
        Unreadable(#[serde(skip_serializing)] u8, u8),
    }

    let (client, mut rng) = (Net::new().client(), StdRng::seed_from_u64(1));
    let mut floats: Vec<f64> = (0..300).flat_map(|_| [rng.random(), f64::from_bits(rng.random())]).collect();
    floats.retain(|float| float.is_finite());
    floats.extend([-0.0, f64::MAX, f64::MIN_POSITIVE, 5e-324]);
    let bits = |floats: Vec<f64>| floats.into_iter().map(f64::to_bits).collect::<Vec<_>>();
    assert_eq!(read_back(&client, floats.clone()).await.map(bits), Some(bits(floats)));
    let kept = || (u128::MAX, Some(vec![None::<u8>]), Some(Some(1)), Some(Shape::Point { x: None }), ());
    assert_eq!(read_back(&client, kept()).await, Some(kept()));

    assert_eq!(read_back(&client, Some(f64::INFINITY)).await, None);
    assert_eq!(read_back(&client, BTreeMap::from([(1, [Shape::Point { x: Some(f32::NAN) }])])).await, None);
    assert_eq!(read_back(&client, Some(None::<u8>)).await, None);
    assert_eq!(read_back(&client, vec![Some(())]).await, None);
    assert_eq!(read_back(&client, Shape::Unreadable(1, 2)).await, None);
}

#[tokio::test(start_paused = true)]
async fn typed_values_are_swapped_and_expire() -> Result<(), KeyError> {
    let numbers = Net::of(SwarmId(7), 1).client().json::<u8>();
    let first = numbers.compare_and_swap("k", None, &1).await?;
    assert_eq!(numbers.get_versioned("k").await?, Some((1, first)));
    let conflict = numbers.compare_and_swap("k", None, &2).await.unwrap_err();
    assert_eq!(conflict.kind, Error::Conflict { version: Some(first) }.into());
    numbers.compare_and_swap_with_ttl("k", Some(first), &3, 100 * MS).await?;
    numbers.put_with_ttl("other", &4, 100 * MS).await?;
    assert_eq!((numbers.get("k").await?, numbers.get("other").await?), (Some(3), Some(4)));
    sleep(100 * MS).await;
    numbers.compare_and_swap("k", None, &5).await?;
    assert_eq!(numbers.get("other").await?, None);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn each_clone_of_a_mirror_tells_what_changed_since_it_last_asked() -> Result<(), KeyError> {
    let client = Net::new().client();
    let numbers = client.json::<u8>();
    let told = async |mirror: &mut Mirror<u8>| {
        let number = |value: Result<Option<Arc<u8>>, KeyError>| value.map_or(99, |it| it.map_or(0, |it| *it));
        let changes = mirror.changes().await.unwrap().into_iter();
        changes.map(|it| (char::from(it.key[0]), number(it.before), number(it.after))).collect::<Vec<_>>()
    };
    numbers.put("a", &1).await?;
    numbers.put("b", &1).await?;
    let mut mirror = numbers.mirror("").await?;
    assert_eq!(told(&mut mirror).await, [('a', 0, 1), ('b', 0, 1)]);
    for (key, value) in [("a", "2"), ("a", "3"), ("b", ""), ("c", "1"), ("c", ""), ("d", "no number")] {
        if value.is_empty() {
            client.delete(key).await.unwrap();
        } else {
            client.put(key, value).await.unwrap();
        }
        sleep(500 * MS).await;
    }
    assert_eq!(told(&mut mirror.clone()).await, [('a', 0, 3), ('d', 0, 99)]);
    assert_eq!(told(&mut mirror).await, [('a', 1, 3), ('b', 1, 0), ('d', 0, 99)]);
    assert!(tokio::time::timeout(500 * MS, mirror.changes()).await.is_err());
    numbers.put("d", &4).await?;
    assert_eq!(told(&mut mirror).await, [('d', 99, 4)]);
    Ok(())
}
