"""JSON Web Tokens of every sign method: the server's are verified, and others are signed, by the openssl program.

usage: tokens.py [--programs .build/release]
"""

import base64
import hmac
import json
import re
import subprocess
from pathlib import Path

from harness import Programs, Report, main
from harness.users import WRONG_TOKEN, Caller, enable_users
from security.tls import start_in_folder

METHODS = [f"{kind}{bits}" for kind in ("RS", "PS", "ES", "HS") for bits in (256, 384, 512)] + ["EdDSA"]
# The curve, and the bytes of each half of a signature.
CURVES = {"ES256": ("P-256", 32), "ES384": ("P-384", 48), "ES512": ("P-521", 66)}
FAR = 1 << 32


def openssl(*words: object, data: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *map(str, words)], input=data, capture_output=True, timeout=60).stdout


def encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def der(tag: int, body: bytes) -> bytes:
    return bytes([tag, *([0x81] if len(body) > 127 else []), len(body)]) + body


class Signer:
    def __init__(self, folder: str, method: str) -> None:
        self.method, self.digest = method, f"sha{method[2:]}"
        kind = "EC" if method in CURVES else "ED25519" if method == "EdDSA" else "RSA"
        # The text of the RSA key serves as the secret of HS, too.
        self.key, self.text, self.signature = (Path(folder, name) for name in (method if kind == "EC" else kind, "text", "signature"))
        if not self.key.exists():
            curve = ["-pkeyopt", f"ec_paramgen_curve:{CURVES[method][0]}"] if method in CURVES else []
            openssl("genpkey", "-algorithm", kind, *curve, "-out", self.key)

    def use_key(self, text: str, *words: object) -> bytes:
        self.text.write_text(text)
        more = [] if self.method == "EdDSA" else ["-digest", self.digest]
        if self.method.startswith("PS"):
            more += ["-pkeyopt", "rsa_padding_mode:pss", "-pkeyopt", "rsa_pss_saltlen:digest"]
        return openssl("pkeyutl", *words, "-inkey", self.key, "-rawin", "-in", self.text, *more)

    def sign(self, text: str) -> bytes:
        if self.method.startswith("HS"):
            return hmac.digest(self.key.read_bytes(), text.encode(), self.digest)
        signature = self.use_key(text, "-sign")
        if self.method not in CURVES:
            return signature
        halves = re.findall(rb"INTEGER +:(\w+)", openssl("asn1parse", "-inform", "DER", data=signature))
        return b"".join(int(half, 16).to_bytes(CURVES[self.method][1], "big") for half in halves)

    def verifies(self, token: str) -> bool:
        text, _, last = token.rpartition(".")
        signature = base64.urlsafe_b64decode(last + "==")
        if self.method.startswith("HS"):
            return signature == self.sign(text)
        if self.method in CURVES:
            size = CURVES[self.method][1]
            halves = [int.from_bytes(half, "big") for half in (signature[:size], signature[size:])]
            signature = der(0x30, b"".join(der(2, half.to_bytes(half.bit_length() // 8 + 1, "big")) for half in halves))
        self.signature.write_bytes(signature)
        return b"Verified Successfully" in self.use_key(text, "-verify", "-sigfile", self.signature)

    def token(self, alg: str = "", **claims: object) -> str:
        parts = {"alg": alg or self.method}, {"username": "alice", "revision": 1000, "exp": FAR} | claims
        text = ".".join(encoded(json.dumps(part).encode()) for part in parts)
        return f"{text}.{encoded(self.sign(text))}"


def check(report: Report, signer: Signer, port: int) -> None:
    root, alice = enable_users(port)
    report.check(signer.verifies(alice.token), "openssl verifies the server's token", alice.token)
    for name, token in (("the server's", alice.token), ("openssl's", signer.token())):
        report.check(Caller(port, token).error("kv/range", key=b"m") is None, f"{name} token is good", token)
    unsigned = root.token.rpartition(".")[0] + "."
    wrong = {"another's signature": unsigned + alice.token.rpartition(".")[2], "no signature": unsigned,
             "a short signature": root.token[:-4], "another method's name": signer.token("none")}
    if signer.method == "HS256":
        wrong |= {str(claims): signer.token(**claims) for claims in (
            {"exp": 1}, {"exp": 0}, {"exp": -1}, {"nbf": FAR}, {"revision": 0}, {"revision": 1}, {"username": 7})}
    for name, token in wrong.items():
        report.check(Caller(port, token).error("kv/range", key=b"m") == WRONG_TOKEN, f"refused: {name}", token)


def run(report: Report, programs: Programs, folder: str, *_: object) -> None:
    for method in METHODS:
        signer = Signer(folder, method)
        flag = f"--auth-token=jwt,sign-method={method},priv-key={signer.key}"
        with report.part(method), start_in_folder(programs.server, folder, "--bcrypt-cost=4", flag, scheme="http") as server:
            check(report, signer, server.port)
    flag = f"--auth-token=jwt,sign-method=ES512,priv-key={Signer(folder, 'ES384').key}"
    with start_in_folder(programs.server, folder, flag, scheme="http", waits=False) as server:
        report.check(server.wait() == 1 and "invalid auth options" in server.log(), "a key of another curve is refused", server.log())


if __name__ == "__main__":
    main("tokens of every sign method", run, in_memory=True)
