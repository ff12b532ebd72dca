//! Authentication, encryption and access control.

keys! {
    SECURITY

    String "authorizer.class.name" = "", NonNull, Low, ReadOnly, Served,
        "Set to the class name of Kafka's StandardAuthorizer to enforce ACLs, or to org.openpolicyagent.kafka.OpaAuthorizer for Open Policy Agent. If empty, every request is allowed.";
    Long "delegation.token.expiry.check.interval.ms" = "3600000", AtLeast(1.0), Low, ReadOnly, Served,
        "Interval in ms between removals of expired delegation tokens.";
    Long "delegation.token.expiry.time.ms" = "86400000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Time in ms after which a delegation token expires unless it is renewed.";
    Long "delegation.token.max.lifetime.ms" = "604800000", AtLeast(1.0), Medium, ReadOnly, Served,
        "Maximum lifetime in ms of a delegation token, including renewals.";
    Password "delegation.token.secret.key" = null, Any, Medium, ReadOnly, Served,
        "Secret that signs delegation tokens; it must be the same on every node. If not set, tokens are disabled.";
    List internal "ottla.mirror.allowed.locations" = "", ANY_LIST, Low, ReadOnly, Served,
        "Not in Kafka. Files and URLs that a mirror's source properties may make this broker open, such as a keytab or a token endpoint. Every principal with ALTER on the cluster can use them.";
    List internal "ottla.ssl.crl.location" = "", ANY_LIST, Medium, ReadOnly, Served,
        "Files with certificate revocation lists (CRLs) in PEM or DER, which are reloaded when they change. If empty, revocation is not checked.";
    Class "principal.builder.class" =
        "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder", Any, Medium, PerBroker,
        Refused("plug-in classes"),
        "Java class that derives the principal of a connection. Strimzi's OAuthKafkaPrincipalBuilder is built in.";
    Class "sasl.client.callback.handler.class" = null, Any, Medium, ReadOnly, Refused("plug-in classes"),
        "Java class that supplies this node's own credentials.";
    List "sasl.enabled.mechanisms" = "GSSAPI", ANY_LIST, Medium, PerBroker, Served,
        "SASL mechanisms that clients may use.";
    Password "sasl.jaas.config" = null, Any, Medium, PerBroker, Served,
        "Login module and its options, in JAAS file syntax.";
    String "sasl.kerberos.kinit.cmd" = "/usr/bin/kinit", Any, Medium, PerBroker,
        NoEffect("tickets are renewed without kinit"),
        "Path of the Kerberos kinit command.";
    Long "sasl.kerberos.min.time.before.relogin" = "60000", Any, Medium, PerBroker, Served,
        "Minimum time in ms between attempts to renew a Kerberos ticket.";
    List "sasl.kerberos.principal.to.local.rules" = "DEFAULT", ANY_LIST, Medium, PerBroker, Served,
        "Rules that map Kerberos principals to user names.";
    String "sasl.kerberos.service.name" = null, Any, Medium, PerBroker, Served,
        "Kerberos service name of the brokers.";
    Double "sasl.kerberos.ticket.renew.jitter" = "0.05", Any, Medium, PerBroker, Served,
        "Random jitter, as a fraction, added to the ticket renewal time.";
    Double "sasl.kerberos.ticket.renew.window.factor" = "0.8", Any, Medium, PerBroker, Served,
        "Fraction of a Kerberos ticket's lifetime after which it is renewed.";
    Class "sasl.login.callback.handler.class" = null, Any, Medium, ReadOnly, Refused("plug-in classes"),
        "Java class that handles SASL login callbacks. The OAUTHBEARER classes of Kafka and Strimzi are built in.";
    Class "sasl.login.class" = null, Any, Medium, ReadOnly, Refused("plug-in classes"),
        "Java class that performs the SASL login.";
    Int "sasl.login.connect.timeout.ms" = null, Any, Low, ReadOnly, NoEffect("requests to the issuer time out after 10 seconds"),
        "Timeout in ms for connecting to the identity provider.";
    Int "sasl.login.read.timeout.ms" = null, Any, Low, ReadOnly, NoEffect("requests to the issuer time out after 10 seconds"),
        "Timeout in ms for reading from the identity provider.";
    Short "sasl.login.refresh.buffer.seconds" = "300", Any, Medium, PerBroker, NoEffect("tokens are refreshed at 80% of their lifetime"),
        "A credential is refreshed at least this many seconds before it expires, if possible.";
    Short "sasl.login.refresh.min.period.seconds" = "60", Any, Medium, PerBroker, NoEffect("tokens are refreshed at 80% of their lifetime"),
        "Minimum time in seconds between refreshes of a credential.";
    Double "sasl.login.refresh.window.factor" = "0.8", Any, Medium, PerBroker, NoEffect("tokens are refreshed at 80% of their lifetime"),
        "Fraction of a credential's lifetime after which it is refreshed.";
    Double "sasl.login.refresh.window.jitter" = "0.05", Any, Medium, PerBroker, NoEffect("tokens are refreshed at 80% of their lifetime"),
        "Random jitter, as a fraction, added to the credential refresh time.";
    Long "sasl.login.retry.backoff.max.ms" = "10000", Any, Low, ReadOnly,
        NoEffect("token requests do not use a configurable backoff"),
        "Maximum backoff in ms before a failed login is retried.";
    Long "sasl.login.retry.backoff.ms" = "100", Any, Low, ReadOnly,
        NoEffect("token requests do not use a configurable backoff"),
        "Initial backoff in ms before a failed login is retried.";
    String "sasl.mechanism.inter.broker.protocol" = "GSSAPI", Any, Medium, PerBroker, Served,
        "SASL mechanism for inter-broker connections.";
    Boolean "sasl.oauthbearer.allow.unverified.audience" = "false", Any, Medium, ReadOnly,
        NoEffect("the audience is checked only if sasl.oauthbearer.expected.audience is set"),
        "Whether the node may start with a configuration that accepts tokens for any audience.";
    Boolean "sasl.oauthbearer.allow.unverified.issuer" = "false", Any, Medium, ReadOnly,
        NoEffect("the issuer is checked only if sasl.oauthbearer.expected.issuer is set"),
        "Whether the node may start with a configuration that accepts tokens from any issuer.";
    String "sasl.oauthbearer.assertion.algorithm" =
        "RS256", OneOfAnyCase(&["ES256", "RS256"]), Medium, ReadOnly, Served,
        "Algorithm for signing the JWT assertion in token requests.";
    String "sasl.oauthbearer.assertion.claim.aud" = null, Any, Medium, ReadOnly, Served,
        "Audience (aud) claim of the JWT assertion.";
    Int "sasl.oauthbearer.assertion.claim.exp.seconds" = "300", Between(0.0, 86400.0), Low, ReadOnly, Served,
        "Lifetime in seconds of the JWT assertion (exp claim).";
    String "sasl.oauthbearer.assertion.claim.iss" = null, Any, Medium, ReadOnly, Served,
        "Issuer (iss) claim of the JWT assertion.";
    Boolean "sasl.oauthbearer.assertion.claim.jti.include" = "false", Any, Medium, ReadOnly, Served,
        "Whether the JWT assertion includes a unique id (jti claim).";
    Int "sasl.oauthbearer.assertion.claim.nbf.seconds" = "60", Between(0.0, 3600.0), Low, ReadOnly, Served,
        "Seconds before its creation from which the JWT assertion is valid (nbf claim).";
    String "sasl.oauthbearer.assertion.claim.sub" = null, Any, Medium, ReadOnly, Served,
        "Subject (sub) claim of the JWT assertion.";
    String "sasl.oauthbearer.assertion.file" = null, Any, Medium, ReadOnly, Served,
        "File that contains a pre-generated JWT assertion.";
    String "sasl.oauthbearer.assertion.private.key.file" = null, Any, Medium, ReadOnly, Served,
        "File that contains the private key for signing the JWT assertion.";
    Password "sasl.oauthbearer.assertion.private.key.passphrase" = null, Any, Medium, ReadOnly, Served,
        "Passphrase of the private key for signing the JWT assertion.";
    String "sasl.oauthbearer.assertion.template.file" = null, Any, Medium, ReadOnly, Served,
        "File with headers and claims to include in every JWT assertion.";
    String "sasl.oauthbearer.client.credentials.client.id" = null, Any, Medium, ReadOnly, Served,
        "OAuth client id for token requests.";
    Password "sasl.oauthbearer.client.credentials.client.secret" = null, Any, Medium, ReadOnly, Served,
        "OAuth client secret for token requests.";
    Int "sasl.oauthbearer.clock.skew.seconds" = "30", Any, Low, ReadOnly, Served,
        "Clock skew in seconds that is tolerated when a token's timestamps are validated.";
    List "sasl.oauthbearer.expected.audience" = "", ANY_LIST, High, ReadOnly, Served,
        "Accepted audiences. A token's aud claim must contain one of them.";
    String "sasl.oauthbearer.expected.issuer" = null, Any, High, ReadOnly, Served,
        "Required value of a token's iss claim.";
    Long "sasl.oauthbearer.jwks.endpoint.refresh.ms" = "3600000", Any, Low, ReadOnly, Served,
        "Interval in ms between refreshes of the issuer's public keys (JWKS).";
    Long "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms" = "10000", Any, Low, ReadOnly, Served,
        "Maximum backoff in ms before a failed JWKS request is retried.";
    Long "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms" = "100", Any, Low, ReadOnly, Served,
        "Initial backoff in ms before a failed JWKS request is retried.";
    String "sasl.oauthbearer.jwks.endpoint.url" = null, Any, Medium, ReadOnly, Served,
        "URL of the issuer's public keys (JWKS).";
    Class "sasl.oauthbearer.jwt.retriever.class" =
        "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever", Any, Medium, ReadOnly,
        Refused("plug-in classes"),
        "Java class that fetches tokens. Kafka's own classes are built in.";
    Class "sasl.oauthbearer.jwt.validator.class" =
        "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator", Any, Medium, ReadOnly,
        Refused("plug-in classes"),
        "Java class that validates tokens.";
    String "sasl.oauthbearer.scope" = null, Any, Medium, ReadOnly, Served,
        "OAuth scope for token requests.";
    String "sasl.oauthbearer.scope.claim.name" = "scope", Any, Low, ReadOnly, Served,
        "Name of the token claim that contains the scope.";
    String "sasl.oauthbearer.sub.claim.name" = "sub", Any, Low, ReadOnly, Served,
        "Name of the token claim that contains the principal's name.";
    String "sasl.oauthbearer.token.endpoint.url" = null, Any, Medium, ReadOnly, Served,
        "URL of the identity provider's token endpoint.";
    Class "sasl.server.callback.handler.class" = null, Any, Medium, ReadOnly, Refused("plug-in classes"),
        "Java class that verifies client credentials. The OAUTHBEARER classes of Kafka and Strimzi are built in.";
    Int "sasl.server.max.receive.size" = "524288", Any, Medium, ReadOnly, Served,
        "Maximum size in bytes of a message received during SASL authentication.";
    String "security.providers" = null, Any, Low, ReadOnly, NoEffect("Ottla has no JVM"),
        "Java classes that provide security algorithms.";
    Boolean "ssl.allow.dn.changes" = "false", Any, Low, ReadOnly, NoEffect("a replacement keystore may always have different names"),
        "Whether a dynamic keystore update may change the certificate's distinguished name.";
    Boolean "ssl.allow.san.changes" = "false", Any, Low, ReadOnly, NoEffect("a replacement keystore may always have different names"),
        "Whether a dynamic keystore update may change the certificate's subject alternative names.";
    List "ssl.cipher.suites" = "", ANY_LIST, Medium, PerBroker, Served,
        "Enabled TLS cipher suites. If empty, the TLS library's defaults apply.";
    String "ssl.client.auth" = "none", OneOf(&["required", "requested", "none"]), Medium, PerBroker,
        Served,
        "Whether clients must present a certificate (mTLS): required, requested or none.";
    List "ssl.enabled.protocols" = "TLSv1.2,TLSv1.3", ANY_LIST, Medium, PerBroker, Served,
        "Enabled TLS versions.";
    String "ssl.endpoint.identification.algorithm" = "https", Any, Low, PerBroker, Served,
        "Method for verifying a server's host name against its certificate. An empty value disables the check.";
    Class "ssl.engine.factory.class" = null, Any, Low, PerBroker, Refused("plug-in classes"),
        "Java class that creates TLS engines.";
    Password "ssl.key.password" = null, Any, Medium, PerBroker, Served,
        "Password of the private key.";
    String "ssl.keymanager.algorithm" = "SunX509", Any, Medium, PerBroker, NoEffect("Ottla has no JVM"),
        "Algorithm of Java's TLS key manager.";
    Password "ssl.keystore.certificate.chain" = null, Any, Medium, PerBroker, Served,
        "Certificate chain as PEM text, instead of a keystore file.";
    Password "ssl.keystore.key" = null, Any, Medium, PerBroker, Served,
        "Private key as PEM text, instead of a keystore file.";
    String "ssl.keystore.location" = null, Any, Medium, PerBroker, Served,
        "Path of the keystore file.";
    Password "ssl.keystore.password" = null, Any, Medium, PerBroker, Served,
        "Password of the keystore file.";
    String "ssl.keystore.type" = "JKS", Any, Medium, PerBroker, Served,
        "Keystore format: JKS, PKCS12 or PEM.";
    String "ssl.principal.mapping.rules" = "DEFAULT", Any, Low, ReadOnly, Served,
        "Rules that map a client certificate's distinguished name to a principal name.";
    String "ssl.protocol" = "TLSv1.3", Any, Medium, PerBroker, NoEffect("the highest TLS version that both sides support is used"),
        "Preferred TLS version.";
    String "ssl.provider" = null, Any, Medium, PerBroker, NoEffect("Ottla has no JVM"),
        "Name of the Java security provider for TLS.";
    String "ssl.secure.random.implementation" = null, Any, Low, PerBroker, NoEffect("Ottla has no JVM"),
        "Java SecureRandom implementation for TLS.";
    String "ssl.trustmanager.algorithm" = "PKIX", Any, Medium, PerBroker, NoEffect("Ottla has no JVM"),
        "Algorithm of Java's TLS trust manager.";
    Password "ssl.truststore.certificates" = null, Any, Medium, PerBroker, Served,
        "Trusted certificates as PEM text, instead of a truststore file.";
    String "ssl.truststore.location" = null, Any, Medium, PerBroker, Served,
        "Path of the truststore file.";
    Password "ssl.truststore.password" = null, Any, Medium, PerBroker, Served,
        "Password of the truststore file.";
    String "ssl.truststore.type" = "JKS", Any, Medium, PerBroker, Served,
        "Truststore format: JKS, PKCS12 or PEM.";
}
