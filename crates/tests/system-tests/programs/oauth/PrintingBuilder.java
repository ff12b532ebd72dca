// Strimzi's principal builder, for a controller. It prints each forwarded principal that has a token, and whether Strimzi
// serializes that principal to the bytes that were received.

import io.strimzi.kafka.oauth.common.BearerTokenWithPayload;
import io.strimzi.kafka.oauth.server.OAuthKafkaPrincipal;
import io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder;
import java.util.Arrays;
import org.apache.kafka.common.security.auth.KafkaPrincipal;

public final class PrintingBuilder extends OAuthKafkaPrincipalBuilder {
    @Override
    public KafkaPrincipal deserialize(byte[] bytes) {
        KafkaPrincipal principal = super.deserialize(bytes);
        if (principal instanceof OAuthKafkaPrincipal) {
            BearerTokenWithPayload token = ((OAuthKafkaPrincipal) principal).getJwt();
            System.out.printf("forwarded %s groups=%s scopes=%s lifetime=%d issuer=%s parts=%d same=%s%n",
                principal.getName(), token.getGroups(), token.scope(), token.lifetimeMs() - token.startTimeMs(),
                token.getClaimsJSON().get("iss").asText(), token.value().split("\\.").length, Arrays.equals(bytes, serialize(principal)));
        }
        return principal;
    }
}
