//! Fuzzes the decoders of the call and its reply.

use fairpost_hostile::Target;
use fairpost_proto::ids::Verdict;

use super::Milestone;
use crate::messages::advance::{AdvanceReply, AdvanceRequest};
use crate::simulation::RunInputs;
use crate::simulation::scenarios::exact_clock_run;

#[test]
fn direct_messages_survive_fuzzing() {
    let inputs = RunInputs::new(1);
    let mut run = exact_clock_run(&inputs, None);
    let (_, request) = run.first_opening(&[Verdict::Withdrawn]);
    run.force_first_mail(Verdict::Withdrawn, Milestone::Token);
    let reply = run.call(0, 0, &run.first_request(Verdict::Withdrawn)).unwrap().unwrap();
    assert!(reply.share.is_some());
    let phrases = &["direct round"];
    fairpost_hostile::run(vec![
        Target::one_encoding("advance-request", |bytes| AdvanceRequest::parse(bytes).map(|it| it.to_bytes()))
            .seed(request.to_bytes())
            .places(phrases),
        Target::one_encoding("advance-reply", |bytes| AdvanceReply::parse(bytes).map(|it| it.to_bytes()))
            .seed(reply.to_bytes())
            .places(phrases),
    ]);
}
