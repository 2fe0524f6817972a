#![allow(clippy::unwrap_used)]

use std::io::Read as _;

use futures::{FutureExt as _, stream};
use http_body_util::BodyExt as _;
use meridian_proto::config::{GetConfigResponse, Release};

use super::*;
use crate::render::coding::Coding;

fn encoded(message: &GetConfigResponse) -> Vec<u8> {
    let length = u32::try_from(message.encoded_len()).unwrap().to_be_bytes();
    [&[0][..], &length, &message.encode_to_vec()].concat()
}

/// Checks that the output equals prost's encoding of the complete messages.
fn check(document_bytes: &[usize], frames: usize) {
    let (mut replies, mut expected) = (Vec::new(), Vec::new());
    for (version, size) in (1..).zip(document_bytes) {
        let release = Some(Release { version, ..Release::default() });
        let described = GetConfigResponse { release, ..GetConfigResponse::default() };
        let rest = GetConfigResponse { not_modified: true, ..GetConfigResponse::default() };
        let document = Bytes::from(vec![7; *size]);
        let tail = SharedFields::plain(4, document.clone()).with_fields(described.encode_to_vec().into());
        replies.push(Ok(GrpcFrame::new(&rest, tail, BytePermit::default())));
        let message = GetConfigResponse { not_modified: true, document, ..described };
        expected.extend(encoded(&message));
    }
    let mut body = SdkBody::from(stream::iter(replies).boxed());
    let mut received = Vec::new();
    let trailers = loop {
        match body.frame().now_or_never().flatten().unwrap().unwrap().into_data() {
            Ok(data) => received.push(data),
            Err(trailers) => break trailers.into_trailers().unwrap(),
        }
    };
    assert_eq!(received.concat(), expected, "{document_bytes:?}");
    assert_eq!(received.len(), frames, "{document_bytes:?}");
    assert!(trailers["grpc-status"] == "0" && body.is_end_stream());
}

#[test]
fn appended_document_matches_prost_encoding() {
    check(&[0], 1);
    check(&[1], 1);
    check(&[MAX_COPIED_BYTES], 1);
    check(&[MAX_COPIED_BYTES + 1], 2);
    check(&[1 << 20, 0, 3, 300_000], 2 + 1 + 1 + 2);
}

#[test]
fn large_document_is_not_copied() {
    let document = Bytes::from(vec![7; 1 << 20]);
    let tail = SharedFields::plain(4, document.clone());
    let mut body = SdkBody::from(GrpcFrame::new(&GetConfigResponse::default(), tail, BytePermit::default()));
    let mut frame = || body.frame().now_or_never().flatten().unwrap().unwrap().into_data().unwrap();
    let [_message, piece] = [frame(), frame()];
    assert_eq!(piece.as_ptr(), document.as_ptr());
}

#[test]
fn compressed_message_is_one_zstd_stream() {
    for size in [1, 300, 1 << 20] {
        let document = Bytes::from(vec![7; size]);
        let frame = Bytes::from(zstd::bulk::compress(&document, 3).unwrap());
        let release = Some(Release { author: "a".repeat(1_000), ..Release::default() });
        let mut message = GetConfigResponse { release, ..GetConfigResponse::default() };
        let tail = SharedFields::zstd(4, frame.clone(), size as u64);
        let body = SdkBody::from(GrpcFrame::new(&message, tail, BytePermit::default()));
        let received = body.collect().now_or_never().unwrap().unwrap().to_bytes();
        let (prefix, packed) = received.split_at(PREFIX_BYTES);
        assert_eq!(prefix[0], 1);
        assert_eq!(prefix[1..], u32::try_from(packed.len()).unwrap().to_be_bytes());
        message.document = document;
        assert_eq!(zstd::decode_all(packed).unwrap(), message.encode_to_vec());
        assert!(packed.ends_with(&frame));
    }
}

#[tokio::test]
async fn compressed_message_is_one_gzip_member() {
    let mut random = fastrand::Rng::with_seed(7);
    for size in [2_000, 1 << 20] {
        let document: Bytes = (0..size).map(|_| random.u8(b'a'..b'e')).collect();
        let render = |coding: Coding| std::future::ready(coding.pack_quickly(document.clone()));
        let tail = SharedFields::streamed(
            4,
            Streamed::render(&crate::render::cache::Renderings::new(0), Coding::Gzip, render).await.unwrap(),
        );
        let release = Some(Release { author: "a".repeat(1_000), ..Release::default() });
        let message = GetConfigResponse { release, ..GetConfigResponse::default() };
        let body = SdkBody::from(GrpcFrame::new(&message, tail, BytePermit::default()));
        let received = body.collect().await.unwrap().to_bytes();
        let (prefix, mut packed) = received.split_at(PREFIX_BYTES);
        assert_eq!(prefix[0], 1);
        assert_eq!(prefix[1..], u32::try_from(packed.len()).unwrap().to_be_bytes());
        let mut plain = Vec::new();
        flate2::bufread::GzDecoder::new(&mut packed).read_to_end(&mut plain).unwrap();
        assert!(plain == GetConfigResponse { document, ..message }.encode_to_vec());
        assert!(packed.is_empty());
    }
}

#[test]
fn stream_error_becomes_trailers() {
    let messages = stream::iter([Ok(GrpcFrame::default()), Err(Status::unavailable("away"))]);
    let ended = SdkBody::from(messages.boxed()).collect().now_or_never().unwrap().unwrap();
    assert_eq!(ended.trailers().unwrap()["grpc-status"], "14");
}
