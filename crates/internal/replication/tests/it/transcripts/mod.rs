//! Golden transcripts of one leader or follower, in the format of [`golden`].

#![allow(unreachable_pub)]

mod follower;
#[path = "../../../../../raft/tests/it/transcripts/golden.rs"]
mod golden;
mod leader;
mod line;

macro_rules! transcripts {
    ($stage:ty: $($name:ident)*) => {$(
        #[test]
        fn $name() {
            golden::transcript(concat!(stringify!($name), ".txt"), &mut <$stage>::default());
        }
    )*};
}

transcripts! { leader::Leading: watermark acks shrink expand responses image reassignment low_watermark read_replica }
transcripts! { follower::Following: fetching diverging out_of_range errors }
