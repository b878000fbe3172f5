// Connects standard input and output to a TLS 1.2 server on loopback, with Mbed TLS 2 or 3.
// Usage: tunnel PORT default|cbc|small-records CA_FILE [CERT_FILE KEY_FILE]
#include <mbedtls/error.h>
#include <mbedtls/net_sockets.h>
#include <mbedtls/ssl.h>
#include <mbedtls/version.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

static const int CBC_ONLY[] = {MBEDTLS_TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256, 0};

static int must(int result) {
  if (result >= 0) return result;
  char text[200];
  mbedtls_strerror(result, text, sizeof text);
  fprintf(stderr, "%s\n", text);
  exit(1);
}

static int fill_random(void *unused, unsigned char *bytes, size_t length) {
  (void)unused;
  return getrandom(bytes, length, 0) == (ssize_t)length ? 0 : -1;
}

static void present_certificate(mbedtls_ssl_config *config, const char *cert_file, const char *key_file) {
  static mbedtls_x509_crt certificate;
  static mbedtls_pk_context key;
  mbedtls_x509_crt_init(&certificate);
  mbedtls_pk_init(&key);
  must(mbedtls_x509_crt_parse_file(&certificate, cert_file));
#if MBEDTLS_VERSION_MAJOR < 3
  must(mbedtls_pk_parse_keyfile(&key, key_file, NULL));
#else
  must(mbedtls_pk_parse_keyfile(&key, key_file, NULL, fill_random, NULL));
#endif
  must(mbedtls_ssl_conf_own_cert(config, &certificate, &key));
}

// Returns the exit code: 0 if the server ends with close_notify and sends no record above `record_max` bytes.
static int relay(mbedtls_ssl_context *tls, int socket, int record_max) {
  unsigned char bytes[16384];
  struct pollfd inputs[] = {{.fd = STDIN_FILENO, .events = POLLIN}, {.fd = socket, .events = POLLIN}};
  while (poll(inputs, 2, -1) > 0) {
    if (inputs[0].revents) {
      ssize_t length = read(STDIN_FILENO, bytes, sizeof bytes);
      if (length <= 0) inputs[0].fd = -1;
      for (ssize_t sent = 0; sent < length;) sent += must(mbedtls_ssl_write(tls, bytes + sent, length - sent));
    }
    if (inputs[1].revents) {
      int length = mbedtls_ssl_read(tls, bytes, sizeof bytes);
      if (length == MBEDTLS_ERR_SSL_PEER_CLOSE_NOTIFY) return 0;
      if (must(length) == 0 || length > record_max) {
        fputs(length == 0 ? "closed without close_notify\n" : "record too large\n", stderr);
        return 1;
      }
      fwrite(bytes, 1, length, stdout);
      fflush(stdout);
    }
  }
  return 1;
}

int main(int argc, char **argv) {
  mbedtls_x509_crt ca;
  mbedtls_x509_crt_init(&ca);
  must(mbedtls_x509_crt_parse_file(&ca, argv[3]));

  mbedtls_ssl_config config;
  mbedtls_ssl_config_init(&config);
  must(mbedtls_ssl_config_defaults(&config, MBEDTLS_SSL_IS_CLIENT, MBEDTLS_SSL_TRANSPORT_STREAM, MBEDTLS_SSL_PRESET_DEFAULT));
  mbedtls_ssl_conf_max_version(&config, MBEDTLS_SSL_MAJOR_VERSION_3, MBEDTLS_SSL_MINOR_VERSION_3);
  mbedtls_ssl_conf_rng(&config, fill_random, NULL);
  mbedtls_ssl_conf_ca_chain(&config, &ca, NULL);
  int has_small_records = strcmp(argv[2], "small-records") == 0;
  if (has_small_records) must(mbedtls_ssl_conf_max_frag_len(&config, MBEDTLS_SSL_MAX_FRAG_LEN_4096));
  if (strcmp(argv[2], "cbc") == 0) mbedtls_ssl_conf_ciphersuites(&config, CBC_ONLY);
  if (argc > 4) present_certificate(&config, argv[4], argv[5]);

  mbedtls_net_context server;
  mbedtls_net_init(&server);
  must(mbedtls_net_connect(&server, "127.0.0.1", argv[1], MBEDTLS_NET_PROTO_TCP));
  mbedtls_ssl_context tls;
  mbedtls_ssl_init(&tls);
  must(mbedtls_ssl_setup(&tls, &config));
  must(mbedtls_ssl_set_hostname(&tls, "localhost"));
  mbedtls_ssl_set_bio(&tls, &server, mbedtls_net_send, mbedtls_net_recv, NULL);
  must(mbedtls_ssl_handshake(&tls));
  return relay(&tls, server.fd, has_small_records ? 4096 : 16384);
}
