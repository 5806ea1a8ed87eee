package broker

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/basics/txntag"
)

// leavePrepared prepares a transaction of the id "shop" in the topic "orders".
func leavePrepared(t *testing.T, b *Broker) oncelog.PreparedID {
	ctx := t.Context()
	p, err := b.Store().NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "shop", TwoPhase: true})
	if err == nil {
		err = p.Resolve(ctx, "")
	}
	if err != nil {
		t.Fatal(err)
	}
	tx, err := p.Begin(ctx)
	if err != nil {
		t.Fatal(err)
	}
	_, sendErr := tx.Send(ctx, "orders", oncelog.Message{Value: []byte("1")})
	id, err := tx.Prepare(ctx)
	if err := errors.Join(sendErr, err, p.Close(ctx)); err != nil {
		t.Fatal(err)
	}
	return id
}

func forceRequest(prepared oncelog.PreparedID, producer int64) *kmsg.EndTxnRequest {
	req := &kmsg.EndTxnRequest{Version: 5, TransactionalID: "shop", ProducerID: producer, ProducerEpoch: -1, Commit: true}
	req.UnknownTags.Set(txntag.Force, []byte(prepared))
	return req
}

// TestDescribeTransactions_Prepared: only a request with oncelog's tagged field gets one.
func TestDescribeTransactions_Prepared(t *testing.T) {
	b := startWithOrders(t, Options{})
	prepared, p := leavePrepared(t, b), newPipeline(t, b)
	req := &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{"shop"}}
	resp := roundTrip[*kmsg.DescribeTransactionsResponse](p, req)
	if got := &resp.TransactionStates[0]; got.State != "Ongoing" || got.UnknownTags.Len()+resp.UnknownTags.Len() > 0 {
		t.Errorf("a client of Kafka gets %+v", resp)
	}
	req.UnknownTags.Set(txntag.Describe, nil)
	resp = roundTrip[*kmsg.DescribeTransactionsResponse](p, req)
	if got, _ := findTag(&resp.TransactionStates[0].UnknownTags, txntag.Describe); !strings.Contains(string(got), string(prepared)) {
		t.Errorf("the tagged field is %q, want the id %s", got, prepared)
	}
}

// TestForce_Guarded: only a request with both rights and the right prepared id ends the transaction, and it is logged.
func TestForce_Guarded(t *testing.T) {
	var lines logLines
	b := startWithOrders(t, Options{Access: AccessOptions{Enforce: true, AllowWithoutRule: true}, Store: oncelog.Options{Logger: lines.logger()}})
	prepared, p := leavePrepared(t, b), newPipeline(t, b)
	before, err := b.Store().Transactions().Describe(t.Context(), "shop")
	if err != nil {
		t.Fatal(err)
	}
	refused := func(req *kmsg.EndTxnRequest, want int16) {
		t.Helper()
		code := roundTrip[*kmsg.EndTxnResponse](p, req).ErrorCode
		now, err := b.Store().Transactions().Describe(t.Context(), "shop")
		if log := lines.take(); code != want || err != nil || now.Prepared != prepared || strings.Contains(log, "forced") {
			t.Fatalf("code %d, want %d; the id is %+v, %v; the log has %s", code, want, now, err, log)
		}
	}
	refused(forceRequest(oncelog.PreparedID(strings.Repeat("0", len(prepared))), -1), errorcode.InvalidTxnState)
	refused(forceRequest("", -1), errorcode.InvalidRequest)
	refused(forceRequest(prepared, before.Producer.ID), errorcode.InvalidRequest)
	refused(&kmsg.EndTxnRequest{Version: 5, TransactionalID: "shop", ProducerID: before.Producer.ID, ProducerEpoch: before.Producer.Epoch}, errorcode.InvalidTxnState)

	acl := func(kind kmsg.ACLResourceType, name string, do kmsg.ACLOperation, permission kmsg.ACLPermissionType) {
		roundTrip[kmsg.Response](p, &kmsg.CreateACLsRequest{Version: 1, Creations: []kmsg.CreateACLsRequestCreation{{ResourceType: kind, ResourceName: name,
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: anonymous, Host: "*", Operation: do, PermissionType: permission}}})
	}
	acl(kmsg.ACLResourceTypeTransactionalId, "shop", kmsg.ACLOperationDescribe, kmsg.ACLPermissionTypeAllow)
	refused(forceRequest(prepared, -1), errorcode.TransactionalIDDenied)
	acl(kmsg.ACLResourceTypeTransactionalId, "shop", kmsg.ACLOperationWrite, kmsg.ACLPermissionTypeAllow)
	code := roundTrip[*kmsg.EndTxnResponse](p, forceRequest(prepared, -1)).ErrorCode
	want := fmt.Sprintf(`"forced the outcome of a prepared transaction" transactional_id=shop prepared_id=%s commit=true confirmed=true by=User:ANONYMOUS`, prepared)
	if log := lines.take(); code != 0 || strings.Count(log, want) != 1 {
		t.Errorf("code %d; the log lacks %s:\n%s", code, want, log)
	}
	acl(kmsg.ACLResourceTypeCluster, "kafka-cluster", kmsg.ACLOperationAlter, kmsg.ACLPermissionTypeDeny)
	if code := roundTrip[*kmsg.EndTxnResponse](p, forceRequest(prepared, -1)).ErrorCode; code != errorcode.ClusterDenied {
		t.Errorf("without the right to alter the cluster the code is %d", code)
	}
}
