//! Golden transcripts of one node, in the format of [`golden`].

#![allow(unreachable_pub)]

mod golden;
mod script;
mod words;

macro_rules! transcripts {
    ($($name:ident)*) => {$(
        #[test]
        fn $name() {
            golden::transcript(concat!(stringify!($name), ".txt"), &mut script::OneNode::default());
        }
    )*};
}

transcripts! {
    single_voter unattached prospective candidate leader follower resigned observer voters snapshot restart
    shutdown refused hasty reads rivals doubt
}
