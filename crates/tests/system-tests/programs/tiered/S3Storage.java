// An S3 back end for Aiven's tiered storage plug-in, in place of its own. It has that class's name and
// configuration keys, so Apache Kafka and Ottla run on the same server.properties. The plug-in's core decides every
// key and byte; a back end only puts, gets and deletes.
package io.aiven.kafka.tieredstorage.storage.s3;

import io.aiven.kafka.tieredstorage.storage.BytesRange;
import io.aiven.kafka.tieredstorage.storage.KeyNotFoundException;
import io.aiven.kafka.tieredstorage.storage.ObjectKey;
import io.aiven.kafka.tieredstorage.storage.StorageBackend;
import io.aiven.kafka.tieredstorage.storage.StorageBackendException;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.net.URI;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import software.amazon.awssdk.auth.credentials.AwsBasicCredentials;
import software.amazon.awssdk.auth.credentials.StaticCredentialsProvider;
import software.amazon.awssdk.awscore.defaultsmode.DefaultsMode;
import software.amazon.awssdk.core.exception.SdkException;
import software.amazon.awssdk.core.sync.RequestBody;
import software.amazon.awssdk.http.apache.ApacheHttpClient;
import software.amazon.awssdk.http.apache.ProxyConfiguration;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.s3.S3Client;
import software.amazon.awssdk.services.s3.model.CompletedPart;
import software.amazon.awssdk.services.s3.model.NoSuchKeyException;

public class S3Storage implements StorageBackend {
    private S3Client s3;
    private String bucket;
    private ThreadLocal<byte[]> partBuffer;

    @Override
    public void configure(Map<String, ?> config) {
        bucket = config.get("s3.bucket.name").toString();
        Object size = config.get("s3.multipart.upload.part.size");
        int partSize = size == null ? 25 << 20 : Integer.parseInt(size.toString());
        partBuffer = ThreadLocal.withInitial(() -> new byte[partSize]);
        var keys = AwsBasicCredentials.create(
            config.get("aws.access.key.id").toString(), config.get("aws.secret.access.key").toString());
        var direct = ProxyConfiguration.builder().useEnvironmentVariableValues(false).useSystemPropertyValues(false);
        s3 = S3Client.builder()
            .defaultsMode(DefaultsMode.LEGACY)
            .endpointOverride(URI.create(config.get("s3.endpoint.url").toString()))
            .region(Region.of(config.get("s3.region").toString()))
            .credentialsProvider(StaticCredentialsProvider.create(keys))
            .httpClientBuilder(ApacheHttpClient.builder().proxyConfiguration(direct.build()))
            // No MD5 of the payload, as with the plug-in's default of aws.checksum.check.enabled.
            .serviceConfiguration(it -> it.pathStyleAccessEnabled(true).checksumValidationEnabled(false))
            .build();
    }

    @Override
    public long upload(InputStream input, ObjectKey key) throws StorageBackendException {
        try {
            byte[] buffer = partBuffer.get();
            int length = input.readNBytes(buffer, 0, buffer.length);
            if (length == buffer.length) {
                return uploadParts(input, key.value(), buffer);
            }
            s3.putObject(it -> it.bucket(bucket).key(key.value()), body(buffer, length));
            return length;
        } catch (IOException | SdkException e) {
            throw new StorageBackendException("failed to upload " + key, e);
        }
    }

    /** The buffer holds the first part. */
    private long uploadParts(InputStream input, String key, byte[] buffer) throws IOException {
        String id = s3.createMultipartUpload(it -> it.bucket(bucket).key(key)).uploadId();
        try {
            List<CompletedPart> parts = new ArrayList<>();
            long total = 0;
            for (int length = buffer.length; length > 0; length = input.readNBytes(buffer, 0, buffer.length)) {
                int number = parts.size() + 1;
                var part = s3.uploadPart(it -> it.bucket(bucket).key(key).uploadId(id).partNumber(number), body(buffer, length));
                parts.add(CompletedPart.builder().partNumber(number).eTag(part.eTag()).build());
                total += length;
            }
            s3.completeMultipartUpload(it -> it.bucket(bucket).key(key).uploadId(id).multipartUpload(all -> all.parts(parts)));
            return total;
        } catch (IOException | SdkException e) {
            s3.abortMultipartUpload(it -> it.bucket(bucket).key(key).uploadId(id));
            throw e;
        }
    }

    private static RequestBody body(byte[] buffer, int length) {
        return RequestBody.fromInputStream(new ByteArrayInputStream(buffer, 0, length), length);
    }

    @Override
    public InputStream fetch(ObjectKey key) throws StorageBackendException {
        return get(key, null);
    }

    @Override
    public InputStream fetch(ObjectKey key, BytesRange range) throws StorageBackendException {
        return range.isEmpty() ? InputStream.nullInputStream() : get(key, "bytes=" + range.firstPosition() + "-" + range.lastPosition());
    }

    private InputStream get(ObjectKey key, String range) throws StorageBackendException {
        try {
            return s3.getObject(it -> it.bucket(bucket).key(key.value()).range(range));
        } catch (NoSuchKeyException e) {
            throw new KeyNotFoundException(this, key, e);
        } catch (SdkException e) {
            throw new StorageBackendException("failed to read " + key, e);
        }
    }

    @Override
    public void delete(ObjectKey key) throws StorageBackendException {
        try {
            s3.deleteObject(it -> it.bucket(bucket).key(key.value()));
        } catch (SdkException e) {
            throw new StorageBackendException("failed to delete " + key, e);
        }
    }
}
