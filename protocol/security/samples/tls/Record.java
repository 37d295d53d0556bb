// Fills in the recorded columns of the tables in this folder.

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.*;
import java.security.*;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.*;
import javax.net.ssl.*;
import javax.security.auth.x500.X500Principal;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;

public class Record {
    static final Map<String, String[]> CERTIFICATES = new HashMap<>();

    interface Recorder {
        String record(String[] given) throws Exception;
    }

    public static void main(String[] arguments) throws Exception {
        for (String line : Files.readAllLines(Path.of("certificates.txt"))) {
            CERTIFICATES.put(line.split(" ")[0], line.split(" "));
        }
        Recorder bothRoles = given -> {
            try {
                SSLContext holder = context(given[0], "root");
                SSLContext checker = context("plain", given[1]);
                return handshake(checker, holder, given[2]) + "\t" + handshake(holder, checker, null);
            } catch (CertificateException malformed) {
                return "rejected\trejected";
            }
        };
        table("handshakes.txt", 3, bothRoles);
        table("paths.txt", 3, bothRoles);
        table("names.txt", 1, given -> {
            StringBuilder text = new StringBuilder();
            for (char c : new X500Principal(HexFormat.of().parseHex(given[0])).getName().toCharArray()) {
                text.append(c < ' ' ? String.format("%%%02x", (int) c) : c);
            }
            return "[" + text + "]";
        });
        table("rules.txt", 2, given -> {
            try {
                return "[" + SslPrincipalMapper.fromRules(given[0]).getName(given[1]) + "]";
            } catch (IOException e) {
                return "no rule";
            } catch (RuntimeException e) {
                return "invalid";
            }
        });
    }

    static void table(String file, int givenColumns, Recorder recorder) throws Exception {
        List<String> lines = new ArrayList<>();
        for (String line : Files.readAllLines(Path.of(file))) {
            String[] given = Arrays.copyOf(line.split("\t", -1), givenColumns);
            lines.add(String.join("\t", given) + "\t" + recorder.record(given));
        }
        Files.write(Path.of(file), lines);
    }

    static Certificate certificate(String name) throws Exception {
        byte[] der = Base64.getDecoder().decode(CERTIFICATES.get(name)[1]);
        return CertificateFactory.getInstance("X.509").generateCertificate(new ByteArrayInputStream(der));
    }

    static SSLContext context(String chainNames, String trustedNames) throws Exception {
        String[] names = chainNames.split(",");
        Certificate[] chain = new Certificate[names.length];
        for (int i = 0; i < names.length; i++) chain[i] = certificate(names[i]);
        byte[] der = Base64.getDecoder().decode(CERTIFICATES.get(names[0])[2]);
        KeyFactory factory = KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm());
        KeyStore keys = KeyStore.getInstance("JKS"), trusted = KeyStore.getInstance("JKS");
        keys.load(null, null);
        keys.setKeyEntry("own", factory.generatePrivate(new PKCS8EncodedKeySpec(der)), new char[1], chain);
        trusted.load(null, null);
        for (String name : trustedNames.split(",")) trusted.setCertificateEntry(name, certificate(name));
        KeyManagerFactory keyManagers = KeyManagerFactory.getInstance("SunX509");
        keyManagers.init(keys, new char[1]);
        TrustManagerFactory trustManagers = TrustManagerFactory.getInstance("PKIX");
        trustManagers.init(trusted);
        SSLContext context = SSLContext.getInstance("TLS");
        context.init(keyManagers.getKeyManagers(), trustManagers.getTrustManagers(), null);
        return context;
    }

    /** With a host the client checks the server's name; without one the server requires a certificate. */
    static String handshake(SSLContext clientContext, SSLContext serverContext, String host) {
        SSLEngine client = clientContext.createSSLEngine(host, 9093), server = serverContext.createSSLEngine();
        client.setUseClientMode(true);
        SSLParameters parameters = client.getSSLParameters();
        parameters.setEndpointIdentificationAlgorithm(host == null ? null : "https");
        client.setSSLParameters(parameters);
        server.setUseClientMode(false);
        server.setNeedClientAuth(host == null);
        ByteBuffer toServer = ByteBuffer.allocate(1 << 17), toClient = ByteBuffer.allocate(1 << 17);
        try {
            for (int i = 0; i < 30; i++) {
                step(client, toClient, toServer);
                step(server, toServer, toClient);
            }
            (host == null ? server : client).getSession().getPeerCertificates();
            return "accepted";
        } catch (SSLException | RuntimeException e) {
            return "rejected";
        }
    }

    static void step(SSLEngine engine, ByteBuffer in, ByteBuffer out) throws SSLException {
        engine.wrap(ByteBuffer.allocate(0), out);
        engine.unwrap(in.flip(), ByteBuffer.allocate(1 << 17));
        in.compact();
        for (Runnable task; (task = engine.getDelegatedTask()) != null; ) task.run();
    }
}
