//! The advice for a listing of one moment that has failed.

use super::exit::Failure;

/// Adds the way out to the failure of a listing of one moment.
pub(crate) fn naming_live(mut failure: Failure) -> Failure {
    let cause = failure.message.replace("nothing was changed", "nothing was printed");
    let advice = "With --live, keys are printed as they arrive, but not as of one moment.";
    failure.message = format!("{}. {advice}", cause.trim_end_matches('.'));
    failure
}
