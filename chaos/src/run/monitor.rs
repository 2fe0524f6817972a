//! Runs `status --check` throughout a run, as an operator's monitoring does.

use std::time::Duration;

use tokio::time::sleep;

use crate::drill::Operator;
use crate::recording::{Recorder, StatusCheck};

const PAUSE: Duration = Duration::from_secs(3);

pub(super) async fn run(operator: Operator, recorder: Recorder) {
    loop {
        let from_us = recorder.now_us();
        let has_passed = operator.run(&["status", "--check"]).await.is_ok();
        recorder.record(StatusCheck { from_us, until_us: recorder.now_us(), has_passed });
        sleep(PAUSE).await;
    }
}
