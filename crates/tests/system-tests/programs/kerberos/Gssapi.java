// Speaks SASL GSSAPI on a plain socket with the JDK's own Kerberos, for the exchanges that Kafka's client does not make.
//
//   Gssapi HOST:PORT MODE SERVICE PRINCIPAL KEYTAB
//
// token   prints a first token in Base64, and sends nothing
// bare    authenticates after SaslHandshake 0, with and without mutual authentication
// again   authenticates, and then again on the same connection (KIP-368)

import com.sun.security.auth.module.Krb5LoginModule;
import java.io.ByteArrayOutputStream;
import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.security.PrivilegedExceptionAction;
import java.util.Base64;
import java.util.HashMap;
import java.util.Map;
import javax.security.auth.Subject;
import javax.security.sasl.Sasl;
import javax.security.sasl.SaslClient;

public class Gssapi {
    static final int METADATA = 3, HANDSHAKE = 17, AUTHENTICATE = 36;
    static String host, service;
    static int port, correlation;

    @SuppressWarnings("removal")
    public static void main(String[] args) throws Exception {
        host = args[0].split(":")[0];
        port = Integer.parseInt(args[0].split(":")[1]);
        service = args[2];
        Subject subject = new Subject();
        Krb5LoginModule module = new Krb5LoginModule();
        module.initialize(subject, null, new HashMap<>(),
                Map.of("useKeyTab", "true", "doNotPrompt", "true", "principal", args[3], "keyTab", args[4]));
        module.login();
        module.commit();
        Subject.doAs(subject, (PrivilegedExceptionAction<Void>) () -> {
            run(args[1]);
            return null;
        });
    }

    static void run(String mode) throws Exception {
        if (mode.equals("token")) {
            System.out.println(Base64.getEncoder().encodeToString(client(false).evaluateChallenge(new byte[0])));
        } else if (mode.equals("bare")) {
            for (boolean mutual : new boolean[] {false, true}) {
                try (Socket socket = new Socket(host, port)) {
                    authenticate(socket, 0, mutual);
                }
            }
        } else {
            try (Socket socket = new Socket(host, port)) {
                authenticate(socket, 1, false);
                // Brokers allow one re-authentication a second.
                Thread.sleep(1100);
                authenticate(socket, 1, true);
            }
        }
    }

    static SaslClient client(boolean mutual) throws IOException {
        Map<String, String> options = Map.of(Sasl.SERVER_AUTH, String.valueOf(mutual));
        return Sasl.createSaslClient(new String[] {"GSSAPI"}, null, service, host, options, null);
    }

    /** Authenticates, and then checks that the next frame is the response to a Metadata request. */
    static void authenticate(Socket socket, int version, boolean mutual) throws IOException {
        ByteBuffer name = ByteBuffer.allocate(8).putShort((short) 6).put("GSSAPI".getBytes());
        if (call(socket, HANDSHAKE, version, name.array()).getShort() != 0) throw new IOException("SaslHandshake failed");
        SaslClient client = client(mutual);
        byte[] challenge = new byte[0];
        while (!client.isComplete()) {
            byte[] token = client.evaluateChallenge(challenge);
            if (token == null) token = new byte[0];
            if (version == 0) {
                send(socket, token);
                if (!client.isComplete()) challenge = receive(socket);
                continue;
            }
            ByteBuffer response = call(socket, AUTHENTICATE, 1, sized(token));
            short error = response.getShort();
            byte[] message = new byte[Math.max(response.getShort(), 0)];
            response.get(message);
            if (error != 0) throw new IOException(new String(message));
            challenge = new byte[response.getInt()];
            response.get(challenge);
        }
        if (call(socket, METADATA, 1, new byte[4]).getInt() < 1) throw new IOException("no broker is listed");
    }

    static ByteBuffer call(Socket socket, int key, int version, byte[] body) throws IOException {
        ByteArrayOutputStream request = new ByteArrayOutputStream();
        DataOutputStream out = new DataOutputStream(request);
        out.writeShort(key);
        out.writeShort(version);
        out.writeInt(++correlation);
        out.writeUTF("gssapi");
        out.write(body);
        send(socket, request.toByteArray());
        ByteBuffer response = ByteBuffer.wrap(receive(socket));
        if (response.getInt() != correlation) throw new IOException("the response has another correlation id");
        return response;
    }

    static byte[] sized(byte[] bytes) {
        return ByteBuffer.allocate(4 + bytes.length).putInt(bytes.length).put(bytes).array();
    }

    static void send(Socket socket, byte[] frame) throws IOException {
        socket.getOutputStream().write(sized(frame));
    }

    static byte[] receive(Socket socket) throws IOException {
        DataInputStream in = new DataInputStream(socket.getInputStream());
        return in.readNBytes(in.readInt());
    }
}
