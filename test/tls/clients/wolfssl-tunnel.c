// Connects standard input and output to a TLS server on loopback, with wolfSSL.
// Usage: wolfssl-tunnel PORT default|1.2|1.3|x25519|tickets CA_FILE [CERT_FILE KEY_FILE]
#include <wolfssl/options.h> // must precede the other wolfSSL headers

#include <arpa/inet.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <wolfssl/ssl.h>

static void require(int is_ok, const char *step) {
  if (is_ok) return;
  fprintf(stderr, "wolfSSL: %s failed\n", step);
  exit(1);
}

// Does not block, because a readable socket may hold only a session ticket.
static int receive_available(WOLFSSL *tls, char *bytes, int size, void *unused) {
  (void)unused;
  ssize_t length = recv(wolfSSL_get_fd(tls), bytes, size, MSG_DONTWAIT);
  if (length == 0) return WOLFSSL_CBIO_ERR_CONN_CLOSE;
  return length < 0 ? WOLFSSL_CBIO_ERR_WANT_READ : length;
}

// Returns the exit code: 0 if the server ends with close_notify.
static int relay(WOLFSSL *tls) {
  char bytes[16384];
  struct pollfd inputs[] = {{.fd = STDIN_FILENO, .events = POLLIN}, {.fd = wolfSSL_get_fd(tls), .events = POLLIN}};
  wolfSSL_SSLSetIORecv(tls, receive_available);
  while (poll(inputs, 2, -1) > 0) {
    if (inputs[0].revents) {
      ssize_t length = read(STDIN_FILENO, bytes, sizeof bytes);
      if (length <= 0) inputs[0].fd = -1;
      else require(wolfSSL_write(tls, bytes, length) == length, "writing");
    }
    if (inputs[1].revents) {
      int length;
      while ((length = wolfSSL_read(tls, bytes, sizeof bytes)) > 0) fwrite(bytes, 1, length, stdout);
      fflush(stdout);
      int error = wolfSSL_get_error(tls, length);
      if (error == WOLFSSL_ERROR_ZERO_RETURN) return 0;
      if (error != WOLFSSL_ERROR_WANT_READ) {
        fprintf(stderr, "wolfSSL: reading failed with %d\n", error);
        return 1;
      }
    }
  }
  return 1;
}

static WOLFSSL_METHOD *method_of(const char *mode) {
  if (strcmp(mode, "1.2") == 0) return wolfTLSv1_2_client_method();
  return strcmp(mode, "1.3") == 0 ? wolfTLSv1_3_client_method() : wolfSSLv23_client_method();
}

int main(int argc, char **argv) {
  const char *mode = argv[2];
  wolfSSL_Init();
  WOLFSSL_CTX *context = wolfSSL_CTX_new(method_of(mode));
  require(wolfSSL_CTX_load_verify_locations(context, argv[3], NULL) == WOLFSSL_SUCCESS, "loading the CA");
  if (argc > 4) {
    require(wolfSSL_CTX_use_certificate_chain_file(context, argv[4]) == WOLFSSL_SUCCESS, "loading the certificate");
    require(wolfSSL_CTX_use_PrivateKey_file(context, argv[5], WOLFSSL_FILETYPE_PEM) == WOLFSSL_SUCCESS, "loading the key");
  }
  WOLFSSL *tls = wolfSSL_new(context);
  if (strcmp(mode, "x25519") == 0) require(wolfSSL_UseKeyShare(tls, WOLFSSL_ECC_X25519) == WOLFSSL_SUCCESS, mode);
  if (strcmp(mode, "tickets") == 0) require(wolfSSL_UseSessionTicket(tls) == WOLFSSL_SUCCESS, mode);

  struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(atoi(argv[1])), .sin_addr = {htonl(INADDR_LOOPBACK)}};
  int server = socket(AF_INET, SOCK_STREAM, 0);
  require(connect(server, (struct sockaddr *)&address, sizeof address) == 0, "connecting");
  wolfSSL_set_fd(tls, server);
  require(wolfSSL_connect(tls) == WOLFSSL_SUCCESS, "the handshake");
  return relay(tls);
}
