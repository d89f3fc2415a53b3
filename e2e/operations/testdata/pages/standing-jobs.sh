mkdir -p /srv/texts

# The receiver of notifications logs those whose signature is right.
cat > receiver.py <<'E'
import base64, hmac
from http.server import BaseHTTPRequestHandler, HTTPServer

class Receiver(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        signed = f"{self.headers['Webhook-Id']}.{self.headers['Webhook-Timestamp']}.".encode() + body
        want = "v1," + base64.b64encode(hmac.digest(b"s3cret", signed, "sha256")).decode()
        genuine = hmac.compare_digest(want, self.headers["Webhook-Signature"] or "")
        self.send_response(204 if genuine else 401)
        self.end_headers()
        if genuine:
            print(body.decode(), flush=True)

HTTPServer(("localhost", 8000), Receiver).serve_forever()
E
