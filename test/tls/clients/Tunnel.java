import java.io.FileInputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.Base64;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.TrustManagerFactory;

/**
 * Connects standard input and output to a TLS server on loopback, with Java's JSSE.
 * Usage: Tunnel PORT 1.2|1.3 CA_FILE [CERT_FILE KEY_FILE]
 */
public class Tunnel {
  private static final char[] PASSWORD = {};

  public static void main(String[] args) throws Exception {
    var store = KeyStore.getInstance("JKS");
    store.load(null);
    store.setCertificateEntry("ca", certificates(args[2])[0]);
    if (args.length > 3) {
      var der = Base64.getMimeDecoder().decode(Files.readString(Path.of(args[4])).split("-----")[2]);
      var key = KeyFactory.getInstance("EC").generatePrivate(new PKCS8EncodedKeySpec(der));
      store.setKeyEntry("client", key, PASSWORD, certificates(args[3]));
    }
    var keys = KeyManagerFactory.getInstance("SunX509");
    keys.init(store, PASSWORD);
    var trust = TrustManagerFactory.getInstance("PKIX");
    trust.init(store);
    var context = SSLContext.getInstance("TLS");
    context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);

    var server = (SSLSocket) context.getSocketFactory().createSocket("127.0.0.1", Integer.parseInt(args[0]));
    server.setEnabledProtocols(new String[] {"TLSv" + args[1]});
    server.startHandshake();
    // With TLS 1.3, a second call sends a KeyUpdate and requests one from the server.
    if (args[1].equals("1.3")) server.startHandshake();

    var sender = new Thread(() -> {
      try {
        System.in.transferTo(server.getOutputStream());
      } catch (IOException error) {
        throw new UncheckedIOException(error);
      }
    });
    sender.setDaemon(true);
    sender.start();
    server.getInputStream().transferTo(System.out);
  }

  private static Certificate[] certificates(String file) throws Exception {
    try (var input = new FileInputStream(file)) {
      return CertificateFactory.getInstance("X.509").generateCertificates(input).toArray(Certificate[]::new);
    }
  }
}
