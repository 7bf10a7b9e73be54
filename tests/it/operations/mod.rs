//! What operators look at, and the procedures that they follow.

mod lab {
    mod advice;
    mod doctor;
    mod growth;
    mod monitoring;
    mod on_call;
    mod procedures;
    mod recover;
    mod replacing_machines;
    mod second_network;
    mod verdicts;
}
