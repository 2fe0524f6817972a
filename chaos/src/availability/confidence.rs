//! The exact one-sided confidence bound of Clopper and Pearson (1934) for a failure rate.
//!
//! It assumes independent failures. `episodes` accounts for clustered ones.

/// Returns the upper confidence bound of the failure rate.
pub(crate) fn highest_rate(failures: u64, requests: u64, confidence: f64) -> f64 {
    if failures >= requests {
        return 1.0;
    }
    rate_where(failures, requests, 1.0 - confidence)
}

/// Finds by bisection the rate at which at most `failures` occur with this probability.
fn rate_where(failures: u64, requests: u64, probability: f64) -> f64 {
    let (mut low, mut high) = (0.0, 1.0);
    // More halvings than a double has bits of precision.
    for _ in 0..60 {
        let rate = f64::midpoint(low, high);
        if at_most(failures, requests, rate) > probability {
            low = rate;
        } else {
            high = rate;
        }
    }
    high
}

/// The binomial distribution function. It works in logarithms, because the first terms may underflow.
fn at_most(failures: u64, requests: u64, rate: f64) -> f64 {
    let requests = requests as f64;
    let odds = rate.ln() - (-rate).ln_1p();
    let mut term = requests * (-rate).ln_1p();
    let mut sum = term.exp();
    for failure in 0..failures {
        let failure = failure as f64;
        term += ((requests - failure) / (failure + 1.0)).ln() + odds;
        sum += term.exp();
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fewest requests that prove a failure rate of at most 1 in 10,000.
    #[test]
    fn bound_matches_exact_sample_sizes() {
        for (failures, with_95, with_99) in [
            (0, 29_956, 46_050),
            (1, 47_437, 66_381),
            (3, 77_535, 100_448),
            (10, 169_619, 201_442),
            (20, 290_616, 331_025),
            (50, 632_865, 690_663),
        ] {
            for (requests, confidence) in [(with_95, 0.95), (with_99, 0.99)] {
                assert!(highest_rate(failures, requests, confidence) <= 1e-4, "{failures} of {requests}");
                assert!(highest_rate(failures, requests - 1, confidence) > 1e-4, "{failures} of {requests}");
            }
        }
        assert!(highest_rate(25, 360_000, 0.95) <= 1e-4 && highest_rate(26, 360_000, 0.95) > 1e-4);
    }

    #[test]
    fn bound_without_successes_is_one() {
        assert_eq!((highest_rate(0, 0, 0.95), highest_rate(7, 7, 0.95)), (1.0, 1.0));
    }
}
