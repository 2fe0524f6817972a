use futures::FutureExt as _;
use tokio::task::unconstrained;

use super::*;

const WINDOW: Duration = Duration::from_secs(10);

#[tokio::test(start_paused = true)]
async fn streams_end_spread_over_the_window() {
    let service = ServingState::default();
    let mut streams: Vec<StreamDeadline> = (0..1_000).map(|_| service.stream_deadline()).collect();
    assert!(streams[0].due().now_or_never().is_none());
    let began = Instant::now();
    service.drain(WINDOW);
    let ended = futures::future::join_all(streams.iter_mut().map(|stream| async {
        assert_eq!(stream.due().await, StreamEnd::NotServing(NotServingError::Draining));
        began.elapsed()
    }));
    let ended = ended.await;
    assert!(ended.iter().all(|after| *after <= WINDOW + Duration::from_millis(1)));
    for tenth in 0..10 {
        let part = WINDOW * tenth / 10..WINDOW * (tenth + 1) / 10;
        let count = ended.iter().filter(|after| part.contains(*after)).count();
        // Four standard deviations around 100.
        assert!((60..=140).contains(&count), "{count} streams ended in tenth {tenth}");
    }
}

#[tokio::test(start_paused = true)]
async fn undrain_cancels_stream_deadline() {
    let service = ServingState::default();
    let mut stream = service.stream_deadline();
    service.drain(WINDOW);
    stream.due().now_or_never();
    service.undrain();
    tokio::time::advance(WINDOW * 2).await;
    assert_eq!(stream.due().now_or_never(), None);
    service.drained();
    assert_eq!(stream.due().now_or_never(), Some(StreamEnd::NotServing(NotServingError::Drained)));
}

#[tokio::test(start_paused = true)]
async fn round_ends_older_streams_gradually_and_refuses_nothing() {
    let service = ServingState::default();
    let mut older: Vec<StreamDeadline> = (0..1_000).map(|_| service.stream_deadline()).collect();
    let mut count_ended =
        || older.iter_mut().filter_map(|stream| unconstrained(stream.due()).now_or_never()).count();
    service.let_go(WINDOW);
    let mut returned = service.stream_deadline();
    assert!(count_ended() < 10);
    tokio::time::advance(WINDOW / 2).await;
    assert!((400..600).contains(&count_ended()));
    tokio::time::advance(WINDOW).await;
    assert_eq!(count_ended(), 1_000);
    assert_eq!((returned.due().now_or_never(), service.ready()), (None, Ok(())));

    service.let_go(WINDOW);
    assert_eq!(returned.due().await, StreamEnd::LetGo);
}

#[tokio::test(start_paused = true)]
async fn node_that_is_current_again_keeps_its_remaining_clients() {
    let service = ServingState::default();
    let mut stream = service.stream_deadline();
    let connection = service.round_ended(service.now().arrival());
    service.let_go(WINDOW);
    stream.due().now_or_never();
    service.keep_clients();
    tokio::time::advance(WINDOW * 2).await;
    assert_eq!((stream.due().now_or_never(), connection.now_or_never()), (None, None));
}

#[tokio::test(start_paused = true)]
async fn stopping_is_final() {
    let service = ServingState::default();
    let check = |expected: Result<(), NotServingError>, reads: Result<(), NotServingError>| {
        assert_eq!((service.ready(), service.answers_reads()), (expected, reads));
    };
    check(Ok(()), Ok(()));
    service.drain(WINDOW);
    check(Err(NotServingError::Draining), Ok(()));
    service.drained();
    check(Err(NotServingError::Drained), Err(NotServingError::Drained));
    service.undrain();
    check(Ok(()), Ok(()));
    service.stop(WINDOW);
    service.undrain();
    service.drained();
    check(Err(NotServingError::Stopping), Ok(()));
}

#[test]
fn readiness_needs_service_and_replication() {
    let behind = NotReady::CatchingUp { applied: 3, target: 9 };
    for (in_service, readiness, expected) in [
        (Ok(()), None, Err("starting")),
        (Ok(()), Some(Readiness::Ready), Ok(())),
        (Ok(()), Some(Readiness::NotReady(behind)), Err("catching up: applied 3 of 9")),
        (Ok(()), Some(Readiness::NotReady(NotReady::Stopping)), Err("stopping")),
        (Err(NotServingError::Stopping), Some(Readiness::Ready), Err("stopping")),
        (Err(NotServingError::Stopping), None, Err("stopping")),
        (Err(NotServingError::Drained), Some(Readiness::Ready), Err("drained")),
    ] {
        let verdict = verdict(in_service, readiness.clone()).map_err(|unfit| unfit.to_string());
        assert_eq!(verdict, expected.map_err(str::to_owned), "{in_service:?} {readiness:?}");
    }
}

#[test]
fn liveness_fails_only_after_failure() {
    let health = Health::default();
    assert_eq!(health.live(), Ok(()));
    health.service().stop(Duration::ZERO);
    assert_eq!(health.live(), Ok(()));
    health.failed("no disk");
    health.failed("and more");
    let unfit = HealthError::Failed("no disk".to_owned());
    assert_eq!((health.live(), health.ready()), (Err(unfit.clone()), Err(unfit)));
}
