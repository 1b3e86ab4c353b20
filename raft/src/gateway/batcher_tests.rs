//! The order of the calls in a batch.

use futures_util::future::join_all;
use tollgate_core::command::{Call, Command};
use tollgate_core::limit::{Quota, Storage};

use crate::gateway::fixture::{Fixture, each, hits, outcomes, per_hour, refund};

#[tokio::test(start_paused = true)]
async fn charge_in_the_batch_of_a_clearing_is_rolled_back() {
    let op = |count| hits(0, Quota { storage: Storage::Durable, ..per_hour(9) }, count);
    let reset = Call::new(Command::Reset { keys: vec![op(0).key], keeps_refunds: true });
    for clear in [reset, each(vec![refund(&op(0), 5)])] {
        let fixture = Fixture::start(1, 1);
        let run = |call| fixture.node(1).execute(call, None);
        join_all([each(vec![op(1)]), clear, each(vec![op(2)])].map(run)).await;
        let batch = fixture.cluster.group(1).log().pop().unwrap();
        assert_eq!(batch.calls.len(), 3);
        let rollback = Command::RollBack { charges: vec![op(2)], charged_at: batch.at };
        run(Call::new(rollback)).await.unwrap();
        assert_eq!(outcomes(run(each(vec![op(0)])).await)[0].after, 0);
    }
}
