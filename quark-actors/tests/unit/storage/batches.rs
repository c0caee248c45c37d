use super::*;

#[test]
fn a_batch_goes_beside_another_only_if_it_is_as_large() {
    let (mut batches, mut answers) = (Batches::<u8, ()>::default(), Vec::new());
    let mut add = |batches: &mut Batches<u8, ()>| {
        let (answer, needs_sender) = batches.add(0, 2);
        answers.push(answer);
        needs_sender
    };
    let take = |batches: &mut Batches<u8, ()>| batches.take(|_| 0).map(|(batch, _)| batch.len());
    assert_eq!((add(&mut batches), take(&mut batches)), (true, Some(1)));
    assert_eq!([(); 3].map(|()| add(&mut batches)), [true, false, false]);
    assert_eq!(take(&mut batches), Some(3));
    assert_eq!(
        (add(&mut batches), take(&mut batches)),
        (false, None),
        "the first sender leaves it to the second"
    );
    assert_eq!(take(&mut batches), Some(1));
    assert_eq!((take(&mut batches), batches.is_idle()), (None, true));
}
