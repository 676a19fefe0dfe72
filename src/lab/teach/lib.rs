//! Teaches how a distributed log works: [`lesson`] replays runs, [`playground`] lets people break a
//! cluster with the mouse, and [`homework`] marks answers. This crate is also the WebAssembly
//! module of the site.

pub mod homework;
pub mod lesson;
pub mod playground;
#[cfg(target_family = "wasm")]
mod web;
