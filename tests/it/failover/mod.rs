//! Nodes and links fail while clients work.

mod lab {
    mod crashes;
    mod network_cuts;
    mod one_of_three;
    mod random_faults;
    mod transactions;
    mod waiting_times;
}
