//! Bounds the time of a request, and shares it among the flags.
//!
//! Work is counted in steps and not timed, so that all nodes and all builds give a user the same answer. A step is
//! about a value that a rule reads, or eight bytes of text. It takes a few nanoseconds.

/// The first flag may take half: a loop through 16 MB of rule text, and as many steps for the values that it reads.
const FULL_STEPS: usize = 64 << 20;

/// A few hundred microseconds, for which a thread may keep its other requests waiting.
const QUICK_STEPS: usize = 64 << 10;

/// The steps of one request.
#[derive(Debug)]
pub struct Budget {
    total: usize,
    spent: usize,
    /// What each flag may take, however much the earlier ones have taken.
    reserved: usize,
    /// The number of users whose flags it pays for.
    users: usize,
    is_exceeded: bool,
}

/// The steps that one flag has left.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Meter {
    left: usize,
    is_exceeded: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Exceeded;

impl Budget {
    pub fn full() -> Self {
        Self::new(FULL_STEPS)
    }

    /// For a first attempt on a thread that must not block.
    pub fn quick() -> Self {
        Self::new(QUICK_STEPS)
    }

    pub fn new(steps: usize) -> Self {
        Self { total: steps, spent: 0, reserved: 0, users: 1, is_exceeded: false }
    }

    /// Keeps a request for several users within the bound of a request for one.
    pub fn share_among(&mut self, users: usize) {
        self.users = users;
    }

    pub fn is_quick(&self) -> bool {
        self.total == QUICK_STEPS
    }

    /// Whether a flag has failed for lack of steps.
    pub fn is_exceeded(&self) -> bool {
        self.is_exceeded
    }

    pub fn spent(&self) -> usize {
        self.spent
    }

    /// Promises each flag an equal part of a further half, so that costly flags cannot starve the others.
    pub(crate) fn reserve_for(&mut self, flags: usize) {
        self.reserved = self.total / 2 / (flags * self.users).max(1);
    }

    /// Gives one flag half of what is left.
    pub(crate) fn spend<T>(&mut self, work: impl FnOnce(&mut Meter) -> T) -> T {
        let allowed = (self.total.saturating_sub(self.spent) / 2).max(self.reserved);
        let mut meter = Meter { left: allowed, is_exceeded: false };
        let result = work(&mut meter);
        self.spent += allowed - meter.left;
        self.is_exceeded |= meter.is_exceeded;
        result
    }
}

impl Meter {
    /// Call it before the work, so that work beyond the bound never begins.
    pub(crate) fn charge(&mut self, steps: usize) -> Result<(), Exceeded> {
        self.left = self.left.checked_sub(steps).ok_or_else(|| self.exceed())?;
        Ok(())
    }

    /// Ends the evaluation at a bound other than the steps.
    pub(crate) fn exceed(&mut self) -> Exceeded {
        self.is_exceeded = true;
        Exceeded
    }

    pub(crate) fn is_exceeded(&self) -> bool {
        self.is_exceeded
    }
}

/// The steps for reading a text.
pub(crate) fn text_steps(bytes: usize) -> usize {
    1 + bytes / 8
}

/// Which of these costs fit into `remaining` together. The cheapest go first, so that a costly one takes no memory from them.
pub(crate) fn affordable(costs: &[usize], mut remaining: usize) -> Vec<bool> {
    let mut order: Vec<_> = (0..costs.len()).collect();
    order.sort_by_key(|index| costs[*index]);
    let mut fits = vec![false; costs.len()];
    for index in order {
        let Some(left) = remaining.checked_sub(costs[index]) else { break };
        remaining = left;
        fits[index] = true;
    }
    fits
}
