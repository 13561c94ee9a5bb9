//! From one epoch to the next: other members, or new shares for the same ones.
//!
//! # Specification
//!
//! Each epoch has servers of its own ([`fairpost_proto::epoch`]). A member that stays runs the next one beside itself ([`beside`]). A server of the next epoch first gets its share
//! ([`joining`]). Then `q` servers of this epoch sign the next view, and say when it begins ([`ending`]). From that time on the next epoch's servers
//! decide what is created. An operator's command leads all this; once a server has signed, the servers bring it to its end themselves ([`member`]).
//! The old servers leave what they have not decided to the new ones, and erase their shares ([`hand_over`], [`take_over`]). Whoever is asked about an
//! exchange of another epoch has one of its servers answer ([`elsewhere`]), or has the exchange itself, from a backup ([`archives`]): so clients need
//! not know of epochs. Then the old server retires, and the next one serves at its address.
//!
//! # Guarantees
//!
//! - A server signs one next view, and one time ([`ending::Ending::end`]; test `members_change_again_and_again`).
//! - It votes for no exchange that belongs to another epoch ([`crate::ledger::tenure`]).

pub mod archives;
pub mod beside;
pub mod elsewhere;
pub mod ending;
pub mod hand_over;
pub mod joining;
pub mod known;
pub mod member;
pub mod resharings;
mod revocations;
pub mod take_over;
mod waiting;
pub mod words;
