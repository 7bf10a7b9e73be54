//! README, the manual and the demo say what the program does.

mod demo;
mod repository;

mod lab {
    mod console_blocks;
    mod guide;
    mod readme;
    mod recipes;
}
