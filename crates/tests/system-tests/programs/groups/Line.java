// Shared by the group tests: a connection for sending the same requests to each broker, and programs that run until their
// standard input ends.

import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.RequestHeader;

final class Line {
    final Socket socket;
    private final DataInputStream in;
    private final DataOutputStream out;
    private int correlation;

    Line(String bootstrap) throws Exception {
        String[] at = bootstrap.split(":");
        socket = new Socket(at[0], Integer.parseInt(at[1]));
        in = new DataInputStream(socket.getInputStream());
        out = new DataOutputStream(socket.getOutputStream());
    }

    <R extends AbstractResponse> R ask(AbstractRequest request) throws Exception {
        RequestHeader header = new RequestHeader(request.apiKey(), request.version(), "script", ++correlation);
        ByteBuffer bytes = request.serializeWithHeader(header);
        out.writeInt(bytes.remaining());
        out.write(bytes.array(), bytes.arrayOffset() + bytes.position(), bytes.remaining());
        out.flush();
        byte[] answer = new byte[in.readInt()];
        in.readFully(answer);
        @SuppressWarnings("unchecked")
        R response = (R) AbstractResponse.parseResponse(ByteBuffer.wrap(answer), header);
        return response;
    }

    /** An id that another broker would have made differently, and what it is called when answers are compared. */
    static void name(Object id, String word) {
        System.out.println("name " + id + " " + word);
    }

    /** True once standard input has ended. */
    static AtomicBoolean inputEnded() {
        AtomicBoolean ended = new AtomicBoolean();
        Thread watch = new Thread(() -> {
            try {
                while (System.in.read() >= 0) { }
            } catch (Exception e) {
                System.err.println(e);
            }
            ended.set(true);
        });
        watch.setDaemon(true);
        watch.start();
        return ended;
    }
}
