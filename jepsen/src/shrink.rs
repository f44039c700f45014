//! Delta debugging: finds a minimal sublist that still has the property of the full list.

use anyhow::Result;

/// Removes items while `reproduces` holds for the rest. The result is 1-minimal: removing any one
/// item loses the property. If `reproduces` returns `None`, the search ends with the best list so
/// far.
///
/// # Errors
/// Returns the first error of `reproduces`.
pub fn minimal<T: Clone>(
    all: &[T],
    mut reproduces: impl FnMut(&[T]) -> Result<Option<bool>>,
) -> Result<Vec<T>> {
    let mut best = all.to_vec();
    let mut parts = 2;
    while 2 <= best.len() {
        let size = best.len().div_ceil(parts);
        let chunks: Vec<Vec<T>> = best.chunks(size).map(<[T]>::to_vec).collect();
        let without = |left_out: usize| {
            let kept = chunks.iter().enumerate().filter(|(nth, _)| *nth != left_out);
            kept.flat_map(|(_, chunk)| chunk.clone()).collect::<Vec<T>>()
        };
        // Try single chunks first, which removes more. With two chunks, the complements are the
        // chunks themselves.
        let alone = chunks.iter().cloned().map(|chunk| (chunk, 2));
        let others = (0..chunks.len()).filter(|_| 2 < chunks.len());
        let others = others.map(|nth| (without(nth), (chunks.len() - 1).max(2)));
        let mut smaller = None;
        for (candidate, next) in alone.chain(others) {
            match reproduces(&candidate)? {
                None => return Ok(best),
                Some(true) => {
                    smaller = Some((candidate, next));
                    break;
                }
                Some(false) => {}
            }
        }
        match smaller {
            Some(found) => (best, parts) = found,
            None if size == 1 => break,
            None => parts = (parts * 2).min(best.len()),
        }
    }
    Ok(best)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(all: u32, needed: &[u32]) -> (Vec<u32>, usize) {
        let all: Vec<u32> = (0..all).collect();
        let mut attempts = 0;
        let reproduces = |some: &[u32]| {
            attempts += 1;
            Ok(Some(needed.iter().all(|item| some.contains(item))))
        };
        let best = minimal(&all, reproduces).expect("the predicate is infallible");
        (best, attempts)
    }

    #[test]
    fn only_the_needed_items_remain() {
        for needed in [vec![5], vec![0, 19], vec![3, 4, 11], vec![0, 7, 8, 16, 19]] {
            let (best, attempts) = found(20, &needed);
            assert_eq!(best, needed);
            assert!(attempts < 100, "{attempts} attempts");
        }
        assert_eq!(found(1, &[0]).0, [0]);
        assert_eq!(found(2, &[1]).0, [1]);
    }

    #[test]
    fn an_aborted_search_returns_the_best_list_so_far() {
        let mut left = 3;
        let best = minimal(&[1, 2, 3, 4, 5, 6, 7, 8], |some| {
            left -= 1;
            Ok((0 < left).then(|| some.contains(&1)))
        });
        assert_eq!(best.expect("the predicate is infallible"), [1, 2]);
    }
}
