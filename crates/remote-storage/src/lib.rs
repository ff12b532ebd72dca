//! Kafka log segments in S3, GCS, Azure or a folder, in the format of Aiven's tiered storage plug-in.
